"""Lifecycle hooks `postStart` and `preStop`: command, HTTP request or sleep."""

from __future__ import annotations

import trio

from k8slite.api.meta import Obj
from k8slite.kubelet.pods import named_port
from k8slite.kubelet.probes.http_get import NoAnswer, http_get
from k8slite.kubelet.runtime.interface import Runtime, RuntimeFailure
from raftkv.base.host import Host

HTTP_SECONDS = 30.0


async def run_hook(
    host: Host, runtime: Runtime, container: Obj, container_id: str, hook: Obj, pod_ip: str
) -> tuple[str, int]:
    """Run the hook. Returns an error message, which is "" on success, and a command's exit code.

    The caller sets the timeout.
    """
    if hook.get("exec"):
        command = tuple(hook["exec"].get("command") or ())
        try:
            result = await runtime.exec_sync(container_id, command)
        except RuntimeFailure as failure:
            return str(failure), 0
        if result.exit_code == 0:
            return "", 0
        output = (result.stdout + result.stderr)[:1024].decode(errors="replace").strip()
        message = f"command {' '.join(command)!r} exited with {result.exit_code}: {output}"
        return message, result.exit_code
    if hook.get("httpGet"):
        action = hook["httpGet"]
        port = named_port(container, action["port"])
        if port is None:
            return f"couldn't find port: {action['port']}", 0
        where = action.get("host") or pod_ip
        try:
            await http_get(host, action, where, port, HTTP_SECONDS)  # any response is a success
        except NoAnswer as problem:
            return str(problem), 0
        return "", 0
    if hook.get("sleep"):
        await trio.sleep(hook["sleep"]["seconds"])
        return "", 0
    return "the hook names no handler this kubelet knows", 0
