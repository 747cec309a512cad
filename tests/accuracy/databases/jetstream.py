"""Three NATS servers with JetStream's default settings, and a reader of their message files."""

import shutil
import struct

import yaml

from tests.accuracy.databases.brokers import IMAGE, KnownAnswer

MANIFESTS = """
apiVersion: v1
kind: ConfigMap
metadata: {name: mq}
data:
  server.conf: |
    server_name: $POD
    http_port: 8222
    jetstream { store_dir: /data }
    authorization { user: shop, password: $WORD }
    cluster {
      name: mq
      port: 6222
      routes: [nats://mq-0.peers:6222, nats://mq-1.peers:6222, nats://mq-2.peers:6222]
    }
---
{apiVersion: v1, kind: Secret, metadata: {name: mq}, stringData: {WORD: %(password)s}}
---
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: mq}}
---
apiVersion: v1
kind: Service
metadata: {name: mq}
spec: {selector: {app: mq}, ports: [{port: 4222}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: mq}
spec:
  replicas: 3
  serviceName: peers
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: mq}}
  template:
    metadata: {labels: {app: mq}}
    spec:
      containers:
      - name: server
        image: %(image)s
        command: [nats-server, --config, /config/server.conf]
        env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
        envFrom: [{secretRef: {name: mq}}]
        readinessProbe: {httpGet: {port: 8222, path: "/healthz?js-server-only=true"}, periodSeconds: 2}
        volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: mq}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""  # noqa: E501
PASSWORD = "Wq7vLk20zD"
HEADER = struct.Struct("<IQQH")
"""A record's length, sequence number, time, and the length of the subject that follows."""
CHECKSUM_BYTES = 8


def stored(output):
    data = output("cat /data/jetstream/*/streams/*/msgs/*.blk 2>/dev/null || true")
    numbers = set()
    while len(data) > HEADER.size:
        length, _, _, subject = HEADER.unpack_from(data)
        assert length > HEADER.size, "a message file is damaged"
        body = data[HEADER.size + subject : length - CHECKSUM_BYTES]
        numbers.update([int(body)] if body.isdigit() else [])
        data = data[length:]
    return numbers


DEFERRED_SYNC = KnownAnswer(
    "nats-deferred-sync",
    "power",
    "unsyncedWrites",
    lambda: list(yaml.safe_load_all(MANIFESTS % {"image": IMAGE, "password": PASSWORD})),
    lambda: ["--program", shutil.which("nats-server")],
    needs=("nats-server",),
    stored=stored,
    password=PASSWORD,
)
