"""Checks whether a pod is its application's leader."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

import trio

from k8slite.api.kinds import LEASES, PODS
from k8slite.api.selectors import parse_labels
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.runner.observers.pods import containers_of
from k8slite.lab.targets.apps import LeaderRule
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import is_identity_of
from raftkv.base.http.client import ConnectionLost, encode_request

if TYPE_CHECKING:
    from k8slite.client.execution import Execution

__all__ = ["Answer", "Questioner"]

ANSWER_SECONDS: Final = 30.0
"""How long a pod may take to answer. Connecting anew would slow a busy machine further."""
SEEN_MAX: Final = 200
OUTPUT_MAX: Final = 64 * 1024
LOOP: Final = 'while read -r _; do (eval "$1") </dev/null 2>&1; echo "k8slite-exit-code $?"; done'
ENDED: Final = re.compile(rb"k8slite-exit-code ([0-9]+)\n")


class Answer(NamedTuple):
    """Whether a pod is the leader (None if unknown), with the supporting observation."""

    leads: bool | None
    seen: str


class Questioner:
    """Checks whether one pod is the leader. Use it from a single task, and close it afterwards."""

    def __init__(self, rule: LeaderRule, client: Client) -> None:
        self._rule, self._client = rule, client
        self._shell: Execution | None = None

    async def ask(self, pod: PodInfo) -> Answer:
        rule = self._rule
        # A label or a Lease can outlast the program that has set it.
        if not any("running" in each.get("state", {}) for each in containers_of(pod.obj)):
            return Answer(False, "no container runs")
        if rule.label:
            labels = ",".join(f"{key}={value}" for key, value in pod.labels.items())
            return Answer(parse_labels(rule.label).matches(pod.labels), f"its labels are {labels}")
        with trio.move_on_after(ANSWER_SECONDS):
            try:
                if rule.exec:
                    return await self._by_command(pod)
                return await (_by_lease if rule.lease else _by_http)(rule, pod, self._client)
            except REQUEST_ERRORS as error:
                return Answer(None, str(error))
        return Answer(None, "no answer")

    async def _by_command(self, pod: PodInfo) -> Answer:
        """Run the leader check in a pod, reusing one shell because starting an exec is costly."""
        from k8slite.client.execution import Execution  # with WebSockets, which few runs need

        rule, shell, self._shell = self._rule, self._shell, None
        container = rule.container or pod.obj["spec"]["containers"][0]["name"]
        is_line = isinstance(rule.exec, str)
        output = b""
        command = ["sh", "-c", LOOP, "sh", str(rule.exec)] if is_line else rule.exec
        shell = shell or await Execution.start(
            self._client, pod.namespace, pod.name, container, command
        )
        try:
            await shell.write(b"\n")
            while part := await shell.read():
                output = (output + part)[-OUTPUT_MAX:]
                if ended := ENDED.search(output):
                    self._shell, code, output = shell, int(ended[1]), output[: ended.start()]
                    break
            else:
                code = shell.exit_code()
                if is_line:
                    return Answer(None, f"the shell ended with exit code {code}")
        finally:
            if self._shell is None:
                await shell.aclose()
        return _judged(rule, code == 0, f"exit code {code}", output.decode(errors="replace"))

    async def aclose(self) -> None:
        if self._shell:
            await self._shell.aclose()


async def _by_http(rule: LeaderRule, pod: PodInfo, client: Client) -> Answer:
    """Ask a pod by HTTP, from its own network, so that no partition stops the request."""
    port, _, path = rule.http.partition("/")
    target = f"{PODS.path(pod.namespace, pod.name)}:{port}/proxy/{path}"
    # `Client.raw` would repeat the request after 503, which is the usual answer of a follower.
    connection, headers = await client.dial()
    headers = [*headers, ("K8slite-Dial", "inside")]
    try:
        head = await connection.request(encode_request("GET", target, "k8slite", headers, None))
        body = (await connection.receive_all()).decode(errors="replace")
    except ConnectionLost as error:
        return Answer(None, str(error))
    finally:
        await connection.aclose()
    is_ok = 200 <= head.status < 300
    answer = _judged(rule, is_ok, f"status {head.status}", body)
    is_from_api = not is_ok and '"kind":"Status"' in body
    return answer._replace(leads=None) if is_from_api and "refused" not in body else answer


async def _by_lease(rule: LeaderRule, pod: PodInfo, client: Client) -> Answer:
    namespace, _, name = rule.lease.rpartition("/")
    try:
        lease = await client.get(LEASES, name, namespace or pod.namespace)
    except ApiError as error:
        if error.code != 404:
            raise
        return Answer(False, f"there is no Lease {rule.lease}")
    holder = (lease.get("spec") or {}).get("holderIdentity") or ""
    return Answer(is_identity_of(holder, pod.name), f"the Lease's holder is {holder!r}")


def _judged(rule: LeaderRule, is_ok: bool, result: str, text: str) -> Answer:
    seen = ": ".join(filter(None, [result, " ".join(text.split())[:SEEN_MAX]]))
    return Answer(is_ok and rule.contains in text, seen)
