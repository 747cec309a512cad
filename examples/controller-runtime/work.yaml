# Each `kubectl create -f work.yaml` gives the operator a new Page to publish.
apiVersion: example.com/v1
kind: Page
metadata: {generateName: page-}
spec: {text: hello}
