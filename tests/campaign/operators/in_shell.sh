#!/bin/sh
# A correct operator that polls with kubectl.
while sleep 1; do
  kubectl get widgets -o jsonpath='{range .items[*]}{.metadata.name} {.metadata.uid} {.spec.color}{"\n"}{end}' |
  while read -r name uid color; do
    kubectl apply --server-side --force-conflicts --validate=false -f - <<END
apiVersion: v1
kind: ConfigMap
metadata:
  name: $name
  ownerReferences: [{apiVersion: example.com/v1, kind: Widget, name: $name, uid: $uid}]
data: {color: $color}
END
  done
done
