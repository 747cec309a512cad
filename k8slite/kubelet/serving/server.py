"""The kubelet's HTTPS endpoints: `/containerLogs/...`, `/pods`, `/runningpods`, `/configz`,
`/healthz`. `stats` handles `/stats/summary` and `/metrics/...`, `node_logs` handles `/logs/...`,
and `streaming` handles `/exec/...`, `/attach/...`, `/portForward/...`.

With TLS, every request needs a client certificate of the cluster's CA or a token, and the API
server's authorization (see `authorization`).
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path

import attrs
import orjson

from k8slite.api.meta import Obj, format_micro_time
from k8slite.api.values.numbers import is_count
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.node.agents import Agents
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.pods import Observed, find_container, saved_runs, saved_status
from k8slite.kubelet.runtime.interface import ContainerState, ContainerStatus, Runtime
from k8slite.kubelet.serving.authorization import Gate, Refusal
from k8slite.kubelet.serving.configz import configuration
from k8slite.kubelet.serving.http_server import Takeover
from k8slite.kubelet.serving.logs import LogOptions, follow_log
from k8slite.kubelet.serving.node_logs import NodeLogs
from k8slite.kubelet.serving.stats import Stats
from k8slite.kubelet.serving.streaming import Streaming
from raftkv.base.host import Host
from raftkv.base.http.server import Answer, Request


@attrs.frozen
class Server:
    """The handler of `http_server.serve`."""

    config: KubeletConfig
    host: Host
    runtime: Runtime
    pods: Callable[[], Sequence[Obj]]
    gate: Gate | None
    """None: no authorization (without TLS there is no authentication)."""
    stats: Stats
    agents: Agents

    async def handle(self, request: Request) -> Answer | Takeover:
        if self.gate is not None:
            try:
                await self.gate.require(request)
            except Refusal as refusal:
                return Answer(refusal.status, refusal.message.encode())
        config = self.config
        streaming = Streaming(
            self.runtime, self.pods, config.streaming_idle_seconds, config.node_ip
        )
        if request.method in ("GET", "POST"):
            answer = await streaming.handle(request)
            if answer is not None:
                return answer
        if request.method not in ("GET", "HEAD"):
            return Answer(405, b"Method Not Allowed")
        path = request.path.rstrip("/")
        if path in ("/healthz", "/healthz/log", "/healthz/ping", "/healthz/syncloop"):
            return Answer(body=b"ok")
        if path == "/logs" or path.startswith("/logs/"):
            logs = NodeLogs(Paths(Path(config.root_dir)), config.log_files)
            return await logs.answer(request.path.removeprefix("/logs"))
        if path in ("/pods", "/runningpods"):
            items = [*self.pods()] if path == "/pods" else await self._running()
            listing = {"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items}
            return Answer(body=orjson.dumps(listing), content_type="application/json")
        if path == "/configz":
            body = orjson.dumps({"kubeletconfig": configuration(config)})
            return Answer(body=body, content_type="application/json")
        told = await self.stats.answer(request)
        if told is not None:
            return told
        parts = request.path.strip("/").split("/")
        if parts[0] == "containerLogs" and len(parts) == 4:
            return await self._logs(parts[1], parts[2], parts[3], request.query)
        return Answer(404, b"404 page not found\n")

    async def _running(self) -> list[Obj]:
        """Return the pods in the runtime, even if deleted in the API. Only few fields are known."""
        running = [
            c for c in await self.runtime.list_containers() if c.state is ContainerState.RUNNING
        ]
        return [
            {
                "metadata": {"name": each.name, "namespace": each.namespace, "uid": each.pod_uid},
                "spec": {
                    "containers": [
                        {"name": c.name, "image": c.image, "resources": {}}
                        for c in running
                        if c.sandbox_id == each.id
                    ]
                },
                "status": {},
            }
            for each in await self.runtime.list_pod_sandbox()
            if each.ready
        ]

    async def _logs(
        self, namespace: str, name: str, container: str, query: Mapping[str, str]
    ) -> Answer:
        pod = next(
            (
                p
                for p in self.pods()
                if (p["metadata"]["namespace"], p["metadata"]["name"]) == (namespace, name)
            ),
            None,
        )
        if pod is None:
            return Answer(404, f'pod "{name}" does not exist\n'.encode())
        if find_container(pod, container) is None:
            text = f'container "{container}" not found in pod "{name}"\n'
            return Answer(404, text.encode())
        try:
            options = self._options(query)
        except ValueError as error:
            return Answer(400, f"{error}\n".encode())
        observed = Observed(containers=await self._containers(pod["metadata"]["uid"]))
        latest = observed.latest(container)
        previous = query.get("previous") == "true"
        status = observed.before(latest) if previous and latest else latest
        if status is None and (run := _forgotten_run(pod, container, latest, previous)) >= 0:
            return self._log_of_run(pod, container, run, options)
        if status is None and previous:
            text = f'previous terminated container "{container}" in pod "{name}" not found\n'
            return Answer(400, text.encode())
        if status is None or status.state is ContainerState.CREATED:
            text = (
                f'container "{container}" in pod "{name}" is waiting to start: '
                f"{self._why(pod, container)}\n"
            )
            return Answer(400, text.encode())
        path = Path(status.log_path)
        if not status.log_path or not os.path.exists(status.log_path):  # noqa: ASYNC240
            return Answer(200, b"")
        return Answer(body=follow_log(path, options, self._is_running(status)))

    def _log_of_run(self, pod: Obj, container: str, run: int, options: LogOptions) -> Answer:
        """Return the log of a run that the runtime has forgotten, since the node was stopped."""
        path = Paths(Path(self.config.root_dir)).log(pod, container, run)
        if not path.exists():
            text = (
                f'the log of terminated container "{container}" in pod "{pod["metadata"]["name"]}" '
                "is gone: the node has no file of that run, as after a restore\n"
            )
            return Answer(400, text.encode())

        async def is_running() -> bool:
            return False

        return Answer(body=follow_log(path, options, is_running))

    async def _containers(self, uid: str) -> tuple[ContainerStatus, ...]:
        return self.agents.containers(uid) or tuple(await self.runtime.list_containers(uid))

    def _is_running(self, status: ContainerStatus) -> Callable[[], Awaitable[bool]]:
        async def is_running() -> bool:
            found = await self._containers(status.pod_uid)
            return any(c.id == status.id and c.state is ContainerState.RUNNING for c in found)

        return is_running

    def _why(self, pod: Obj, container: str) -> str:
        waiting = saved_status(pod, container).get("state", {}).get("waiting") or {}
        return str(waiting.get("reason", "ContainerCreating"))

    def _options(self, query: Mapping[str, str]) -> LogOptions:
        def number(key: str) -> int | None:
            text = query.get(key)
            if text is None or text == "":
                return None
            if not is_count(text):
                raise ValueError(f"{key} must be a whole number, not {text!r}")
            return int(text)

        since = query.get("sinceTime", "")
        seconds = number("sinceSeconds")
        if seconds is not None:
            since = format_micro_time(max(0, self.host.now() - seconds))
        return LogOptions(
            follow=query.get("follow") == "true",
            tail_lines=number("tailLines"),
            since=since,
            timestamps=query.get("timestamps") == "true",
            limit_bytes=number("limitBytes"),
            stream=query.get("stream") or "All",
        )


def _forgotten_run(pod: Obj, container: str, latest: ContainerStatus | None, previous: bool) -> int:
    """Return the number of the run whose log is asked for, if the runtime does not know it; else
    -1.
    """
    if latest is not None:
        return latest.attempt - 1
    last = saved_runs(pod, container) - 1
    if "terminated" in saved_status(pod, container).get("state", {}):
        return last - previous
    return last if previous else -1
