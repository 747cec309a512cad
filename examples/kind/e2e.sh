#!/bin/sh
# A typical end-to-end test for kind: create a cluster, load an image, and call it via an Ingress.
# Docker must have the images traefik:v3 and app:dev, which answers /hello on port 8000.
set -eu
here=$(dirname "$0")
export KIND_CLUSTER_NAME=e2e
: "${HTTP_PORT:=8080}" "${LOGS:=e2e-logs}"

kind version
if kind get clusters | grep -qx e2e; then kind delete cluster; fi
trap 'kind export logs "$LOGS"; kind delete cluster' EXIT

kind create cluster --wait 2m --config=- <<END
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes:
- role: control-plane
  kubeadmConfigPatches:
  - |
    kind: InitConfiguration
    nodeRegistration:
      kubeletExtraArgs:
        node-labels: "ingress-ready=true"
  extraPortMappings:
  - containerPort: 80
    hostPort: $HTTP_PORT
    protocol: TCP
- role: worker
END
kind get nodes
kind load docker-image app:dev traefik:v3

kubectl --context kind-e2e apply -f "$here/traefik.yaml" -f "$here/app.yaml"
kubectl wait --all-namespaces --for=condition=Available deployment --all --timeout=3m
kubectl get pods -A -l 'app in (app, traefik)' -o custom-columns=:.metadata.labels.app,:.spec.nodeName
curl -fsS --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors "http://localhost:$HTTP_PORT/hello"
