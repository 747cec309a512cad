"""A client of ZooKeeper for the workload `set`. Each number is a child of the root."""

import json
import logging
import os
import socket
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

logging.disable()
HOST = os.environ["K8SLITE_POD_IP"]


def connect():
    socket.create_connection((HOST, 2181)).close()  # kazoo would busy-loop on a closed port
    client = KazooClient(f"{HOST}:2181", timeout=1)
    client.start(timeout=1)  # a server that is starting may accept a connection and never answer
    return client


def perform(client, operation):
    if operation["f"] == "add":
        client.create_async(f"/{operation['value']}").get(timeout=2)
        return {"type": "ok"}
    names = client.get_children_async("/").get(timeout=2)
    return {"type": "ok", "value": [int(name) for name in names if name.isdigit()]}


client = None
for line in sys.stdin:
    try:
        client = client or connect()
        answer = perform(client, json.loads(line))
    except (KazooException, KazooTimeoutError, OSError) as error:
        answer = {"type": "info" if client else "fail", "error": type(error).__name__}
        if client:
            client.stop()
            client.close()
        client = None
    print(json.dumps(answer), flush=True)
