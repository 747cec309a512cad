"""Warns of pods that can write to the system directories of the user's machine."""

from __future__ import annotations

from k8slite.api.helpers.host_paths import is_within, machine_warning, writable_host_paths
from k8slite.api.meta import Obj
from k8slite.apiserver.request.call import Call


async def shared_host_paths(call: Call, new: Obj, old: Obj | None) -> None:
    """Warn of each such volume that a pod or a pod template did not have before."""
    config = call.context.config
    if not config.nodes_share_files or call.info.subresource:
        return
    known = set(writable_host_paths(_pod_spec(old or {})))
    for name, path in writable_host_paths(_pod_spec(new)):
        warning = "" if is_within(path, *config.mapped_host_paths) else machine_warning(path)
        if warning and (name, path) not in known:
            call.warn(f'volume "{name}": {warning}')


def _pod_spec(obj: Obj) -> Obj:
    for field in ("spec", "jobTemplate", "spec", "template", "spec"):
        obj = obj.get(field) or obj
    return obj
