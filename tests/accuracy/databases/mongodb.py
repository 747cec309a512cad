"""The manifests of a MongoDB replica set with a login, for an image with only mongod and busybox.

Without mongosh, a hook sends the two commands of the set-up as ready-made messages.
"""

import base64
import struct

import bson
import yaml

from tests.accuracy.databases.truth import MONGODB_LOGIN

OP_MSG = 2013
USER = MONGODB_LOGIN["username"]
PASSWORD = MONGODB_LOGIN["password"]
MANIFESTS = """
apiVersion: v1
kind: Service
metadata: {name: mongo}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: mongo}
  ports: [{port: 27017}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: mongo}
spec:
  serviceName: mongo
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: mongo}}
  template:
    metadata: {labels: {app: mongo}}
    spec:
      containers:
      - name: mongod
        image: mongodb:local
        command: [mongod, --replSet=shop, --bind_ip_all, --dbpath=/data, --nounixsocket, --keyFile=/setup/key]
        envFrom: [{secretRef: {name: login}}]
        readinessProbe: {tcpSocket: {port: 27017}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}, {name: setup, mountPath: /setup}]
        lifecycle:
          postStart:
            exec:
              command:
              - sh
              - -c
              - |
                send() { (cat /setup/$1; sleep 1) | nc -w 2 127.0.0.1 27017; }
                [ $HOSTNAME = mongo-0 ] && [ ! -e /data/set-up ] || exit 0
                (
                  until send hello | grep -q setName; do send initiate; sleep 1; done
                  until send user | grep -q 'requires authentication'; do sleep 1; done
                  touch /data/set-up
                ) >/dev/null 2>&1 &
      volumes: [{name: setup, secret: {secretName: setup, defaultMode: 256}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""  # noqa: E501


def message(command):
    body = b"\0\0\0\0\0" + bson.encode({**command, "$db": "admin"})
    return struct.pack("<iiii", 16 + len(body), 1, 0, OP_MSG) + body


def secret(name, data):
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": encoded}


def replica_set():
    members = [{"_id": n, "host": f"mongo-{n}.mongo:27017"} for n in range(3)]
    setup = {
        "key": b"sharedkeyofthemembers",
        "hello": message({"hello": 1}),
        "initiate": message({"replSetInitiate": {"_id": "shop", "members": members}}),
        "user": message({"createUser": USER, "pwd": PASSWORD, "roles": ["root"]}),
    }
    login = {"MONGO_ROOT_USERNAME": USER.encode(), "MONGO_ROOT_PASSWORD": PASSWORD.encode()}
    return [secret("setup", setup), secret("login", login), *yaml.safe_load_all(MANIFESTS)]
