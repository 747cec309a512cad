"""A synchronous client of etcd's JSON gateway, for threads that are in the network of a member."""

from __future__ import annotations

import base64
import http.client
import json
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import IO, Any, Final

from k8slite.cluster.upstream.addresses import ETCD_CLIENT_PORT, etcd_url, private_address
from raftkv.base.linux.host import load_client_tls

STATUS_SECONDS: Final = 2.0
REQUEST_SECONDS: Final = 10.0
SNAPSHOT_SECONDS: Final = 30.0


class EtcdRefused(OSError):
    """A member has refused a request, or has not answered it."""


class EtcdMember:
    """One member of etcd. All methods raise EtcdRefused."""

    def __init__(self, pki: Path, number: int) -> None:
        self.number = number
        self.url = etcd_url(number, ETCD_CLIENT_PORT)
        files = ("store-ca.crt", "store-client.crt", "store-client.key")
        self._tls = load_client_tls(*(str(pki / name) for name in files))

    def call(self, path: str, seconds: float = REQUEST_SECONDS, **fields: object) -> Any:
        with self._post(path, fields, seconds) as response:
            return json.load(response)

    def members(self) -> list[dict[str, Any]]:
        return list(self.call("cluster/member/list")["members"])

    def leading_term(self) -> int:
        """Return the term in which this member leads, or 0 if it does not lead or answer."""
        with suppress(EtcdRefused):
            status = self.call("maintenance/status", STATUS_SECONDS)
            if status.get("leader") == status["header"]["member_id"]:
                return int(status["raftTerm"])
        return 0

    def has_alarm(self) -> bool:
        errors = self.call("maintenance/status", STATUS_SECONDS).get("errors", ())
        return any("alarm:" in error for error in errors)

    def answers(self) -> bool:
        with suppress(EtcdRefused):
            return bool(self.call("maintenance/status", STATUS_SECONDS))
        return False

    def check_quorum(self) -> None:
        """Make a read that needs a quorum, as `etcdctl endpoint health` does."""
        self.call("kv/range", key=base64.b64encode(b"health").decode())

    def save_snapshot(self, file: IO[bytes]) -> None:
        """Write a snapshot. That needs no quorum, so even a deposed leader sends one."""
        with self._post("maintenance/snapshot", {}, SNAPSHOT_SECONDS) as response:
            for message in map(json.loads, response):
                if "result" not in message:
                    raise EtcdRefused(str(message.get("error")))
                file.write(base64.b64decode(message["result"].get("blob", "")))

    @contextmanager
    def _post(
        self, path: str, fields: dict[str, object], seconds: float
    ) -> Iterator[http.client.HTTPResponse]:
        host = private_address("raftkv", self.number)
        connection = http.client.HTTPSConnection(
            host, ETCD_CLIENT_PORT, timeout=seconds, context=self._tls
        )
        try:
            with closing(connection):
                connection.request("POST", f"/v3/{path}", json.dumps(fields))
                response = connection.getresponse()
                if response.status != http.HTTPStatus.OK:
                    raise EtcdRefused(str(json.load(response).get("message")))
                yield response
        except EtcdRefused:
            raise
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise EtcdRefused(f"the request to raftkv-{self.number} failed: {error}") from error


def leader_among(members: Iterable[EtcdMember]) -> EtcdMember:
    """Return the member that leads in the highest term. Raises EtcdRefused."""
    terms = {member: member.leading_term() for member in members}
    if not any(terms.values()):
        raise EtcdRefused("etcd has no leader")
    return max(terms, key=terms.__getitem__)
