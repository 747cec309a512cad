# A claim in the default storage class, and a pod that uses it to keep a counter across restarts.
#   kubectl apply -f examples/volume.yaml
#   kubectl logs counter; kubectl delete pod counter; kubectl apply -f examples/volume.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: count
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: counter
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: counter
      image: busybox:1.36
      command:
        - sh
        - -c
        - |
          cd "${K8SLITE_ROOT:-}/data"
          expr $(cat count 2>/dev/null || echo 0) + 1 > count
          echo "start number $(cat count)"
          sleep 3600
      volumeMounts:
        - name: data
          mountPath: /data
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: count
