# The devices that driver.py offers on node-1, and a pod that claims one of them:
#   kubectl apply -f claim.yaml; kubectl logs toy
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata:
  name: node-1-toys
spec:
  driver: toys.example.com
  nodeName: node-1
  pool: {name: toys, generation: 1, resourceSliceCount: 1}
  devices:
    - name: toy-0
    - name: toy-1
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: toys
spec:
  selectors:
    - cel: {expression: device.driver == "toys.example.com"}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: toy
spec:
  spec:
    devices:
      requests:
        - name: toy
          exactly: {deviceClassName: toys}
---
apiVersion: v1
kind: Pod
metadata:
  name: toy
spec:
  restartPolicy: Never
  resourceClaims:
    - name: mine
      resourceClaimTemplateName: toy
  containers:
    - name: c
      image: busybox
      command: [sh, -c, 'echo mine: $TOY_CLAIM']
      resources:
        claims:
          - name: mine
