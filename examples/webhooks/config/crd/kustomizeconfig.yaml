# Makes kustomize update the conversion webhook when it changes the Service's name or namespace.
nameReference:
- kind: Service
  fieldSpecs:
  - {kind: CustomResourceDefinition, path: spec/conversion/webhook/clientConfig/service/name}
