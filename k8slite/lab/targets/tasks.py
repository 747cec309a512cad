"""Maintenance tasks, both built-in and declared by a scenario (pure)."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.grammar.fields import NAME, POSITIVE_DURATION, TEXT, Invalid, option
from k8slite.lab.base.command_field import COMMAND, Command

ROLLING_RESTART, EVICT, RESCHEDULE = "rolling-restart", "evict", "reschedule"
KUBERNETES_TASKS: Final = (ROLLING_RESTART, EVICT, RESCHEDULE)
"""What Kubernetes does to every application. Each of them replaces pods."""
ADD, REMOVE, REPLACE = "add-control-plane", "remove-control-plane", "replace-control-plane"
BACKUP: Final = "backup"
ROUTINE_TASKS: Final = (ADD, REMOVE, REPLACE, BACKUP)
"""The maintenance of a working control plane, which a search combines with faults."""
FORCE_QUORUM: Final = "force-new-quorum"
CLUSTER_TASKS: Final = (*ROUTINE_TASKS, FORCE_QUORUM)
"""The maintenance of k8slite's own control plane."""
DRAIN: Final = "drain"
"""It works on a node, so it needs no application, and a search does not use it."""
DELETE_PODS: Final = "delete-pods"
"""It works on its target, so it needs no application either."""
BUILT_IN_TASKS: Final = (*KUBERNETES_TASKS, DRAIN, DELETE_PODS, *CLUSTER_TASKS)
TASK_SECONDS: Final = 120.0


@attrs.frozen(kw_only=True)
class Task:
    """Something that an operator does to a running application, such as an upgrade."""

    name: str = option(NAME, "its name in the step `maintenance` and in findings")
    exec: Command = option(COMMAND, "a command for one of the pods", "")
    container: str = option(TEXT, "where `exec` runs (default: the first container)", "")
    run: Command = option(COMMAND, "a command for this machine, with KUBECONFIG set", "")
    timeout: float = option(POSITIVE_DURATION, "how long it may take (default: 2m)", TASK_SECONDS)

    def __attrs_post_init__(self) -> None:
        if bool(self.exec) == bool(self.run):
            raise Invalid("give either 'exec' (in one of the pods) or 'run' (on this machine)")
        if self.container and not self.exec:
            raise Invalid("applies only to exec", "container")
