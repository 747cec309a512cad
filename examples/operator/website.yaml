apiVersion: example.com/v1
kind: Website
metadata:
  name: blog
spec:
  image: busybox
  replicas: 2
  backupSchedule: "*/5 * * * *"
