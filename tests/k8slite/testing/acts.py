"""Records the writes of leader-elected components, and who held their Lease at the time.

Every write to the simulated apiservers is recorded with its author and revision, so that it can be
compared with the Lease at that revision.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import pytest

from k8slite.api.kinds import LEASES
from k8slite.apiserver.registry.verbs import commits, deletes, modify, writes
from k8slite.apiserver.request.call import Call

ROLES = {"controller-manager": "kube-controller-manager", "scheduler": "kube-scheduler"}
LED = {**ROLES, "cloud": "cloud-controller-manager"}
"""Who is led by which Lease."""


class Act(NamedTuple):
    revision: int
    author: str
    what: str


class Acts:
    """`leases` maps each Lease to (first revision, holder) pairs."""

    def __init__(self) -> None:
        self.acts: list[Act] = []
        self.leases: dict[str, list[tuple[int, str]]] = {name: [] for name in LED.values()}

    def note(self, call: Call, revision: int, obj: Any) -> None:
        name = obj["metadata"]["name"]
        if call.kind is LEASES:
            if name in self.leases:
                self.leases[name].append((revision, obj["spec"].get("holderIdentity") or ""))
            return
        author = call.request.header(b"user-agent")
        self.acts.append(Act(revision, author, f"{call.info.verb} {call.kind.plural}"))

    def of(self, role: str) -> list[Act]:
        return sorted(act for act in self.acts if act.author.startswith(role))

    def usurpations(self, role: str) -> list[tuple[Act, str]]:
        """Writes by a replica that did not hold the Lease, each with the actual holder."""
        terms = sorted(self.leases[LED[role]])
        found = []
        for act in self.of(role):
            holder = [who for revision, who in terms if revision < act.revision][-1]
            if holder != act.author:
                found.append((act, holder))
        return found


@pytest.fixture
def acts(monkeypatch: pytest.MonkeyPatch) -> Acts:
    """Record all writes to the apiservers of this process from now on."""
    noted = Acts()
    commit, remove = commits.commit, commits.remove

    async def noting_commit(call: Call, *args: Any) -> Any:
        obj = await commit(call, *args)
        noted.note(call, int(obj["metadata"]["resourceVersion"]), obj)
        return obj

    async def noting_remove(call: Call, strategy: Any, obj: Any, entry: Any) -> int:
        revision = await remove(call, strategy, obj, entry)
        noted.note(call, revision, obj)
        return revision

    for module in (writes, modify, deletes):
        monkeypatch.setattr(module, "commit", noting_commit)
    for module in (modify, deletes):
        monkeypatch.setattr(module, "remove", noting_remove)
    return noted
