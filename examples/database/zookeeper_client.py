"""A ZooKeeper client for `k8slite chaos database --client`. Requires `pip install kazoo`."""

import json
import os
import socket
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

HOST = os.environ["K8SLITE_POD_IP"]
PORT = int(os.environ.get("CLIENT_PORT", 2181))
PATH = f"/{os.environ['K8SLITE_LOAD']}"
TIMEOUT = float(os.environ.get("CLIENT_TIMEOUT", 2))
zk = KazooClient(f"{HOST}:{PORT}")


class Refused(Exception):
    """The operation has certainly had no effect, and never will."""


def leads():
    try:
        with socket.create_connection((HOST, PORT), TIMEOUT) as connection:
            connection.sendall(b"srvr")
            return b"Mode: leader" in connection.makefile("rb").read()
    except ConnectionRefusedError as error:
        raise Refused(error) from error


def perform(f, value):
    if f == "leader":
        return leads()
    if not zk.connected:  # kazoo would hold the request back until it has reconnected
        zk.stop()
        if not zk.start_async().wait(TIMEOUT):
            raise Refused("no session")
    if f == "setup":
        zk.ensure_path_async(PATH).get(timeout=TIMEOUT)
    elif f == "add":
        zk.create_async(f"{PATH}/{value}").get(timeout=TIMEOUT)
    elif f == "read":
        return zk.get_children_async(PATH).get(timeout=TIMEOUT)
    elif f == "drop":
        zk.delete(PATH, recursive=True)
    else:
        raise Refused(f"unknown operation {f}")
    return None


for line in sys.stdin:
    operation = json.loads(line)
    try:
        answer = {"type": "ok", "value": perform(operation["f"], operation.get("value"))}
    except Refused as error:
        answer = {"type": "fail", "error": str(error)}
    except NoNodeError:
        answer = {"type": "gone", "error": f"{PATH} does not exist"}
    except Exception as error:
        answer = {"type": "info", "error": repr(error)}
    print(json.dumps(answer), flush=True)
