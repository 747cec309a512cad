"""A set of numbers that three pods replicate with PySyncObj, each with a journal on its volume."""

import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from pysyncobj import SyncObj, SyncObjConf, SyncObjException, replicated_sync


class Numbers(SyncObj):
    def __init__(self, own, others):
        settings = SyncObjConf(
            journalFile="/data/journal",
            fullDumpFile="/data/dump",
            logCompactionMinEntries=int(os.environ["COMPACTION"]),
            bindAddress="0.0.0.0:4321",
            dnsFailCacheTime=0.5,  # the other pods' DNS names may not exist yet
        )
        super().__init__(own, others, settings)
        self._numbers = set()

    @replicated_sync
    def add(self, number):
        self._numbers.add(number)

    @replicated_sync
    def read(self):
        """A read goes through the log too, so it is never stale."""
        return sorted(self._numbers)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        _, operation, *argument = self.path.split("/")
        try:
            if operation == "leader":
                answer = numbers.getStatus()["state"] == 2
            else:
                answer = getattr(numbers, operation)(*map(int, argument), timeout=1)
        except SyncObjException:
            return self.send_error(503)
        self.send_response(200)
        self.end_headers()
        return self.wfile.write(json.dumps(answer).encode())

    def log_message(self, *arguments):
        pass


members = [f"db-{number}.db:4321" for number in range(3)]
own = f"{os.environ['POD']}.db:4321"
numbers = Numbers(own, [each for each in members if each != own])
ThreadingHTTPServer(("", 8080), Handler).serve_forever()
