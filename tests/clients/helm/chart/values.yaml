replicas: 1
size: 1
migration: "true"
