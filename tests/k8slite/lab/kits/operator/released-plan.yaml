# The operator crashed just after its creation of configmaps default/web-* during create.yaml; then configmaps default/web-* was created twice instead of once.
apiVersion: k8slite.io/v1
kind: OperatorPlan
metadata:
  name: bug-1
spec:
  operator:
    run: python -S planted.py generated-name mistaken
    workload:
    - create.yaml
    - change.yaml
    setup:
    - crd.yaml
    directory: ../../../../campaign/operators
    settle: 400ms
    patience: 6s
  plan:
    perturbation: crash-after-write
    text: the operator crashed just after its creation of configmaps default/web-* during create.yaml
    step: 1
    faults:
    - fault: crash-after-write
      identity: default/k8slite-operator
      verb: create
      resource: configmaps
      object: default/web-*
      effective: true
