resources: [../naive]
patches:
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: redis-settings}
      data:
        REDIS_FLAGS: --appendonly yes --appendfsync always --min-replicas-to-write 1 --min-replicas-max-lag 5
        AWAIT_FAILOVER: "yes"
