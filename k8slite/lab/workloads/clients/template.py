"""A client for any store: `k8slite chaos database --client "python client.py" -f manifests/`.

It reads one operation a line, and prints one answer a line, so it can be in any language. It runs
beside one pod, and must use only that pod's server. Replace `request` and `perform`, which speak to
an example store over HTTP. Turn off your library's retries: they hide errors and duplicate writes.
"""

import json
import os
import sys
from http.client import HTTPConnection
from typing import Any

HOST = os.environ["K8SLITE_POD_IP"]
PORT = int(os.environ.get("CLIENT_PORT", 8080))  # --port, or --client-env CLIENT_PORT=...
NAME = os.environ["K8SLITE_LOAD"]  # a new name for this test's table, topic or key
TIMEOUT = float(os.environ.get("CLIENT_TIMEOUT", 2))


class Refused(Exception):
    """The operation has certainly had no effect, and never will."""


class Gone(Exception):
    """The server says that the table, topic or key does not exist."""


def request(method: str, path: str) -> Any:
    connection = HTTPConnection(HOST, PORT, timeout=TIMEOUT)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        body = response.read().decode()
    except ConnectionRefusedError as error:
        raise Refused(error) from error
    finally:
        connection.close()
    if response.status == 404:
        raise Gone(body)
    if response.status != 200:
        raise OSError(f"status {response.status}: {body}")
    return json.loads(body or "null")


def perform(f: str, value: Any) -> Any:
    if f == "setup":  # create the data, with `value` replicas, unless it exists
        return request("PUT", f"/sets/{NAME}?replicas={value}")
    if f == "leader":  # whether this pod's server leads the data, or the leader's host name
        return request("GET", f"/sets/{NAME}/leader")
    if f == "add":  # store the number `value`, and return only once that is acknowledged
        return request("POST", f"/sets/{NAME}/{value}")
    if f == "read":  # list all stored numbers, also on a follower
        return request("GET", f"/sets/{NAME}")
    if f == "drop":  # delete the data, after a test in your own cluster
        return request("DELETE", f"/sets/{NAME}")
    raise Refused(f"unknown operation {f}")


def main() -> None:
    for line in sys.stdin:
        operation = json.loads(line)
        try:
            answer = {"type": "ok", "value": perform(operation["f"], operation.get("value"))}
        except Refused as error:
            answer = {"type": "fail", "error": str(error)}
        except Gone as error:
            answer = {"type": "gone", "error": str(error)}
        except Exception as error:  # the outcome is unknown, so k8slite starts a new client
            answer = {"type": "info", "error": repr(error)}
        print(json.dumps(answer), flush=True)  # log only to standard error


if __name__ == "__main__":
    main()
