# A client that continuously sends requests to the model server.
apiVersion: v1
kind: Pod
metadata:
  name: load
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: client
      image: busybox:1.36
      command:
        - sh
        - -c
        - |
          while :; do
            wget -q -O - "http://$MODEL_SERVICE_HOST:$MODEL_SERVICE_PORT/cgi-bin/predict"
            sleep 0.1
          done
