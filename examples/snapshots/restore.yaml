# A snapshot of the claim in ../volume.yaml, and a pod that reads a volume restored from it.
#   kubectl apply -f examples/volume.yaml -f examples/snapshots/definitions.yaml
#   kubectl wait --for=condition=Ready pod/counter
#   kubectl apply -f examples/snapshots/restore.yaml
#   kubectl get volumesnapshots; kubectl logs restored
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: standard
  annotations:
    snapshot.storage.kubernetes.io/is-default-class: "true"
driver: k8slite.io/local
deletionPolicy: Delete
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata:
  name: count
spec:
  source:
    persistentVolumeClaimName: count
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: restored
spec:
  accessModes: [ReadWriteOnce]
  dataSource:
    apiGroup: snapshot.storage.k8s.io
    kind: VolumeSnapshot
    name: count
  resources:
    requests:
      storage: 1Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: restored
spec:
  restartPolicy: Never
  containers:
    - name: reader
      image: busybox:1.36
      command: [sh, -c, 'cat "${K8SLITE_ROOT:-}/data/count"']
      volumeMounts:
        - name: data
          mountPath: /data
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: restored
