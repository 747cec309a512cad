# A CRD modeled on Kubeflow's PyTorchJob: a master and workers that train together.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: pytorchjobs.ml.example.com
spec:
  group: ml.example.com
  scope: Namespaced
  names:
    kind: PyTorchJob
    plural: pytorchjobs
    singular: pytorchjob
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - name: State
          type: string
          jsonPath: .status.state
        - name: Ended
          type: string
          jsonPath: .status.ended
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [template]
              properties:
                workers:
                  type: integer
                  minimum: 0
                  default: 1
                template:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
            status:
              type: object
              properties:
                state:
                  type: string
                ended:
                  type: string
