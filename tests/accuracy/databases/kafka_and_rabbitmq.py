"""The known answers of Kafka and RabbitMQ: manifests, images, and a reader of Kafka's files."""

import re
import shutil
import struct
import subprocess
from functools import partial
from pathlib import Path

import yaml

from tests.accuracy.databases.brokers import IMAGE, KnownAnswer

KAFKA_VERSION = "4.0.0"
JARS = Path("build/accuracy/kafka", KAFKA_VERSION).absolute()
POM = f"""<project><modelVersion>4.0.0</modelVersion>
<groupId>test</groupId><artifactId>test</artifactId><version>1</version><dependencies><dependency>
<groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId>
<version>{KAFKA_VERSION}</version></dependency><dependency>
<groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version>
</dependency></dependencies></project>"""
BATCH = struct.Struct(">qi")
"""The offset of a batch of records, and the length of its rest."""
PASSWORD = "marmalade-sandwich"
COMMON = """
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {USERNAME: shop, PASSWORD: %(password)s}
---
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: mq}}
---
apiVersion: v1
kind: Service
metadata: {name: mq}
spec: {selector: {app: mq}, ports: [{port: %(port)d}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: mq}
spec:
  serviceName: peers
  replicas: 3
  podManagementPolicy: %(policy)s
  selector: {matchLabels: {app: mq}}
  template:
    metadata: {labels: {app: mq}}
    spec:
      containers:
      - name: mq
        image: %(image)s
        command: [sh, -ec]
        envFrom: [{secretRef: {name: login}}]
        ports: [{containerPort: %(port)d}]
        readinessProbe: {tcpSocket: {port: %(port)d}, periodSeconds: 2}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
KAFKA = f"""
own=$HOSTNAME.peers.default.svc.cluster.local
cat >/tmp/server.properties <<END
process.roles=broker,controller
node.id=${{HOSTNAME##*-}}
controller.quorum.voters=0@mq-0.peers:9093,1@mq-1.peers:9093,2@mq-2.peers:9093
controller.listener.names=CONTROLLER
inter.broker.listener.name=PEERS
listeners=CLIENTS://:9092,CONTROLLER://:9093,PEERS://:9094
advertised.listeners=CLIENTS://$own:9092,PEERS://$own:9094
listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,PEERS:PLAINTEXT
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.clients.scram-sha-512.sasl.jaas.config=\\
org.apache.kafka.common.security.scram.ScramLoginModule required;
log.dirs=/data/kafka
log.cleaner.dedupe.buffer.size=4194304
END
java="java -Xmx200m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dsun.net.inetaddr.ttl=1"
[ -e /data/kafka/meta.properties ] || {{
  $java -cp '{JARS}/*' kafka.tools.StorageTool format -t azhzbGl0ZS1hY2N1cmFjeQ \\
    -c /tmp/server.properties -S "SCRAM-SHA-512=[name=$USERNAME,password=$PASSWORD]"
  sync
}}
exec $java -cp '{JARS}/*' kafka.Kafka /tmp/server.properties
"""
RABBITMQ = """
export HOME=/tmp RABBITMQ_MNESIA_BASE=/data RABBITMQ_LOG_BASE=/tmp RABBITMQ_USE_LONGNAME=true
export RABBITMQ_NODENAME=rabbit@$HOSTNAME.peers.default.svc.cluster.local
export RABBITMQ_CONFIG_FILE=/tmp/rabbitmq.conf RABBITMQ_ENABLED_PLUGINS_FILE=/tmp/plugins
export ERL_FLAGS='+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none +fnu' ERL_MAX_PORTS=8192
(umask 077; echo $PASSWORD >/tmp/.erlang.cookie)
echo '[rabbitmq_management, rabbitmq_peer_discovery_k8s].' >/tmp/plugins
cat >/tmp/rabbitmq.conf <<END
default_user = $USERNAME
default_pass = $PASSWORD
log.console = true
cluster_formation.peer_discovery_backend = k8s
END
exec rabbitmq-server
"""
SCRIPTS = {"kafka": (9092, KAFKA), "rabbitmq": (5672, RABBITMQ)}


def manifests(engine, policy="Parallel"):
    port, script = SCRIPTS[engine]
    text = COMMON % {"port": port, "policy": policy, "password": PASSWORD, "image": IMAGE}
    objects = list(yaml.safe_load_all(text))
    objects[-1]["spec"]["template"]["spec"]["containers"][0]["args"] = [script]
    return objects


def kafka_image():
    """Kafka's jars come from Maven Central."""
    if not JARS.exists():
        download = JARS.with_name("partial")
        download.mkdir(parents=True, exist_ok=True)
        (download / "pom.xml").write_text(POM)
        copy = ["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=."]
        subprocess.run(copy, cwd=download, check=True)
        download.rename(JARS)
    return ["--program", "java", "--include", JARS]


def rabbitmq_image():
    """conda-forge's `rabbitmq-server` links to a wrapper, which lies beside the real script."""
    script = Path(shutil.which("rabbitmq-server")).resolve().with_name("rabbitmq-server")
    return ["--program", script, "--program", script.parents[3] / "bin" / "erl"]


def kafka_numbers(output):
    """Each batch has one record, which ends with its digits and a count of 0 headers."""
    data = output("cat /data/kafka/k8slite-*/*.log 2>/dev/null || true")
    numbers = set()
    while data:
        end = BATCH.size + BATCH.unpack_from(data)[1]
        numbers.add(int(re.search(rb"(\d+)\0\Z", data[:end])[1]))
        data = data[end:]
    return numbers


KAFKA_ANSWER = partial(
    KnownAnswer,
    manifests=partial(manifests, "kafka"),
    image=kafka_image,
    needs=("java", "mvn"),
    stored=kafka_numbers,
    password=PASSWORD,
)
KAFKA_ACKS = KAFKA_ANSWER(
    "kafka-acks-1", "partition", "unfencedPrimary", flags=("--client-env", "CLIENT_ACKS=1")
)
KAFKA_FLUSH = KAFKA_ANSWER("kafka-no-flush", "power", "unsyncedWrites", flags=("--max-loss", "0"))
RABBITMQ_ORDER = KnownAnswer(
    "rabbitmq-ordered-ready",
    "outage",
    "orderedStart",
    partial(manifests, "rabbitmq", "OrderedReady"),
    rabbitmq_image,
    needs=("rabbitmq-server",),
)
KNOWN_ANSWERS = [KAFKA_ACKS, KAFKA_FLUSH, RABBITMQ_ORDER]
