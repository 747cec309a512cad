# Three replicas that elect a leader by a Lease, as operators do. Their image needs only Python.
apiVersion: v1
kind: ServiceAccount
metadata: {name: elector}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: elector}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [elector]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: elector}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: elector}
subjects:
  - {kind: ServiceAccount, name: elector, namespace: default}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: elector}
spec: {leaseDurationSeconds: 3}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: elector}
spec:
  replicas: 3
  selector:
    matchLabels: {app: elector}
  template:
    metadata:
      labels: {app: elector}
    spec:
      serviceAccountName: elector
      terminationGracePeriodSeconds: 1
      containers:
        - name: elector
          image: elector:1
          imagePullPolicy: Never
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          command:
            - python3
            - -uc
            - |
              import json, os, ssl, time, urllib.request

              NAME, SECONDS = os.environ["POD_NAME"], 3
              ACCOUNT = os.environ.get("K8SLITE_ROOT", "") + "/var/run/secrets/kubernetes.io/serviceaccount"
              SERVER = "https://{KUBERNETES_SERVICE_HOST}:{KUBERNETES_SERVICE_PORT}".format(**os.environ)
              URL = SERVER + "/apis/coordination.k8s.io/v1/namespaces/default/leases/elector"
              TLS = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ACCOUNT + "/ca.crt"))
              CLIENT = urllib.request.build_opener(TLS, urllib.request.ProxyHandler({}))

              def call(method, body=None):
                  with open(ACCOUNT + "/token") as token:
                      headers = {"Authorization": "Bearer " + token.read(), "Content-Type": "application/json"}
                  data = body and json.dumps(body).encode()
                  with CLIENT.open(urllib.request.Request(URL, data, headers, method=method), timeout=1) as answer:
                      return json.load(answer)

              seen = since = None
              while True:
                  time.sleep(0.5)
                  try:
                      lease = call("GET")
                      holder = lease["spec"].get("holderIdentity")
                      # As in client-go, a Lease expires when it has not changed for its duration by our clock.
                      if lease["metadata"]["resourceVersion"] != seen:
                          seen, since = lease["metadata"]["resourceVersion"], time.monotonic()
                      if holder in (None, NAME) or time.monotonic() - since > SECONDS:
                          now = time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())
                          lease["spec"].update(holderIdentity=NAME, renewTime=now)
                          call("PUT", lease)  # the resourceVersion lets only one candidate win
                          if holder != NAME:
                              print(NAME, "leads")
                  except OSError as error:
                      print(error)
