# kured reboots every node in turn, while a load checks that the shop keeps answering.
#   k8slite chaos run examples/service/kured.yaml --set kured=$PWD/kured --set shop=naive
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: kured}
spec:
  parameters:
    kured: kured  # a directory with the DaemonSet and the RBAC rules of a kured release
    shop: {choices: [fixed, naive]}
  setup:
  - $(params.shop)
  - $(params.kured)
  # By default, kured looks for its sentinel file once an hour.
  - run: |
      set -e
      kubectl -n kube-system set env daemonset/kured KURED_PERIOD=5s
      kubectl -n kube-system rollout status daemonset/kured
  apps:
  - {name: shop, pods: default/app=shop}
  load:
  - http: {service: default/shop, dependsOn: [catalog], rate: 10}
  steps:
  - run:
      timeout: 10m
      command: |
        set -e
        boots() { kubectl get nodes -o 'jsonpath={.items[*].status.nodeInfo.bootID}'; }
        cordoned() { kubectl get nodes --field-selector spec.unschedulable=true -o name; }
        before=$(boots)
        nodes=$(kubectl get nodes -o name)
        for node in $nodes; do
          kubectl debug "$node" --image busybox:1.36 --profile general -- touch /host/run/reboot-required
        done
        for boot in $before; do
          until now=$(boots) && ! echo "$now" | grep -q "$boot"; do sleep 5; done
        done
        until now=$(cordoned) && [ -z "$now" ]; do sleep 5; done
  expect:
  - errors: {load: http, max: 0%}
