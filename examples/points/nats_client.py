"""A client of NATS JetStream for the workload `set`. Each number is a subject of the stream."""

import json
import os
import socket
import sys
import uuid

INFO = "$JS.API.STREAM.INFO.set"


class Refused(Exception):
    """The server has answered with an error."""


class Connection:
    def __init__(self):
        with socket.create_connection((os.environ["K8SLITE_POD_IP"], 4222), timeout=2) as opened:
            self.file = opened.makefile("rwb")
        self.inbox = uuid.uuid4().hex  # unique, so that other clients do not get our replies
        self.file.write(f'CONNECT {{"verbose": false}}\r\nSUB {self.inbox} 1\r\n'.encode())
        self.request(INFO, "")  # check that the stream exists, or writes would get no reply

    def request(self, subject, body):
        self.file.write(f"PUB {subject} {self.inbox} {len(body)}\r\n{body}\r\n".encode())
        self.file.flush()
        while not (line := self.file.readline()).startswith(b"MSG"):
            if not line:
                raise ConnectionError("the server has closed the connection")
            if line.startswith(b"PING"):
                self.file.write(b"PONG\r\n")
                self.file.flush()
        answer = json.loads(self.file.readline())
        if "error" in answer:
            raise Refused(answer["error"]["description"])
        return answer


def perform(connection, operation):
    if operation["f"] == "add":
        connection.request(f"set.{operation['value']}", "x")
        return {"type": "ok"}
    state = connection.request(INFO, '{"subjects_filter": "set.*"}')["state"]
    return {"type": "ok", "value": [int(each[4:]) for each in state.get("subjects", ())]}


connection = None
for line in sys.stdin:
    operation = json.loads(line)
    try:
        connection = connection or Connection()
        answer = perform(connection, operation)
    except (Refused, OSError, ValueError) as error:
        answer, connection = {"type": "info" if connection else "fail", "error": str(error)}, None
        if operation["f"] == "read" and str(error) == "stream not found":
            answer = {"type": "ok", "value": []}  # so that the stream's writes count as lost
    print(json.dumps(answer), flush=True)
