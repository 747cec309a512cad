# A single ZooKeeper server. Version 3.8.0 cannot start after a crash that leaves an empty log.
#   apt-get install default-jre-headless libzookeeper-java; pip install kazoo
#   k8slite chaos search zookeeper.yaml --keep-going --report out
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: zookeeper}
spec:
  parameters:
    python: python3   # an interpreter that has kazoo
  cluster: {controlPlanes: 1, nodes: 1}
  recoveryTimeout: 30s
  setup:
  - run: k8slite image build-rootfs zookeeper:1 --program java --include /usr/share/java --name "$K8SLITE_CLUSTER"
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: zookeeper}
    spec:
      selector: {matchLabels: {app: zookeeper}}
      volumeClaimTemplates:
      - metadata: {name: data}
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Mi}}}
      template:
        metadata: {labels: {app: zookeeper}}
        spec:
          terminationGracePeriodSeconds: 1
          containers:
          - name: zookeeper
            image: zookeeper:1
            imagePullPolicy: Never
            volumeMounts: [{name: data, mountPath: /data}]
            command:
            - java
            - -XX:+UseSerialGC
            - -XX:TieredStopAtLevel=1
            - -Dzookeeper.snapCount=100
            - -Dzookeeper.preAllocSize=256
            - -Dzookeeper.admin.enableServer=false
            - -Dorg.slf4j.simpleLogger.defaultLogLevel=warn
            - -cp
            - /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar
            args: [org.apache.zookeeper.server.ZooKeeperServerMain, "2181", /data]
  apps:
  - {name: zookeeper, pods: default/app=zookeeper}
  load:
  - set: {app: zookeeper, rate: 30, client: {run: "$(params.python) zookeeper_client.py", reconnects: true}}
