"""A client of ZooKeeper for the workload `set`. Each number is a child of the root."""

import json
import logging
import os
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.retry import KazooRetry

logging.disable()
reconnecting = KazooRetry(max_tries=-1, delay=0.1, backoff=1)
client = KazooClient(f"{os.environ['K8SLITE_POD_IP']}:2181", connection_retry=reconnecting)
client.start_async()

for line in sys.stdin:
    operation = json.loads(line)
    try:
        if not client.connected:
            answer = {"type": "fail", "error": "no connection"}
        elif operation["f"] == "add":
            client.create_async(f"/{operation['value']}").get(timeout=2)
            answer = {"type": "ok"}
        else:
            names = client.get_children_async("/").get(timeout=2)
            answer = {"type": "ok", "value": [int(name) for name in names if name.isdigit()]}
    except (KazooException, KazooTimeoutError) as error:
        answer = {"type": "info", "error": type(error).__name__}
    print(json.dumps(answer), flush=True)
