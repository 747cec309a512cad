"""etcd as an application's database, through its JSON gateway. Pure."""

from __future__ import annotations

import re
from typing import Final

from k8slite.lab.engines.interface import Ask, Engine, Refusal, Settings

STATUS: Final = b"POST /v3/maintenance/status HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}"
VERSION: Final = b"GET /version HTTP/1.0\r\n\r\n"


class Etcd(Engine):
    name = "etcd"
    title = "etcd"
    programs = "etcd"

    library = "etcd3gw"
    package = "etcd3gw"
    variables = ("CLIENT_READS",)

    port = 2379
    peer_ports = (2380,)
    refusal = (
        "is an etcd without the JSON gateway, which the built-in client needs: "
        "set `enable-grpc-gateway: true`"
    )
    data_files = re.compile(r"(\.wal|/snap/db)$")
    works_in_data_directory = False
    default_user = "root"

    promoted = re.compile(r"became leader")
    client_noise = re.compile(r"rejected connection|authentication failed|invalid password")
    refusals = (
        Refusal(
            re.compile(
                r"has already been bootstrapped|Was the raft log corrupted, truncated, or lost"
            ),
            "memberNotReplaced",
            "etcd refuses a known member that has lost its data",
            "when the data directory is empty, run `etcdctl member remove` and "
            "`etcdctl member add`, and start with `--initial-cluster-state=existing`",
        ),
    )

    def speaks(self, ask: Ask) -> bool:
        reply = ask(STATUS)
        return b"raftTerm" in reply or b"etcdserver:" in reply

    def refuses(self, ask: Ask) -> bool:
        return b"etcdserver" in ask(VERSION) and b" 404 " in ask(STATUS)[:16]

    def elected_by(self, settings: Settings) -> str:
        return "etcd"

    def writes_anywhere(self, settings: Settings) -> bool:
        return True

    def replication_promise(self, settings: Settings) -> str:
        return "etcd"
