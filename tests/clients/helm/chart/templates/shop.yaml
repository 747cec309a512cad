{{- $old := lookup "v1" "Secret" .Release.Namespace "password" }}
apiVersion: v1
kind: Secret
metadata:
  name: password
  annotations: {helm.sh/resource-policy: keep}
data:
  password: {{ dig "data" "password" (printf "of revision %d" .Release.Revision | b64enc) $old }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - {name: main, image: busybox, command: [sleep, "10000"]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80}]
{{- if .Capabilities.APIVersions.Has "helm.example.org/v1/Shelf" }}
---
apiVersion: helm.example.org/v1
kind: Shelf
metadata: {name: first}
size: {{ .Values.size }}
{{- end }}
