resources: [redis.yaml]
