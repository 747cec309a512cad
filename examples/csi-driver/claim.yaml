# A CSIDriver, a PersistentVolume that uses it, a claim, and a pod that writes to the volume:
#   kubectl apply -f claim.yaml; kubectl logs writer
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: directories.example.com
spec:
  attachRequired: false
  podInfoOnMount: true
  volumeLifecycleModes: [Persistent, Ephemeral]
---
apiVersion: v1
kind: PersistentVolume
metadata:
  name: directory
spec:
  storageClassName: ""
  accessModes: [ReadWriteMany]
  capacity: {storage: 1Gi}
  csi:
    driver: directories.example.com
    volumeHandle: mine
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: directory
spec:
  storageClassName: ""
  volumeName: directory
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 1Gi}
---
apiVersion: v1
kind: Pod
metadata:
  name: writer
spec:
  restartPolicy: Never
  containers:
    - name: c
      image: busybox
      command: [sh, -c, 'date >> /data/visits; cat /data/visits /own/owner']
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: own, mountPath: /own}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: directory}
    - name: own
      csi: {driver: directories.example.com}
