"""A whole kit in one file: a check with its own observation, written against the public API."""

import trio

from k8slite.api.kinds import NODES
from k8slite.experiments import Checker, Observation, Observer, Violation


class CordonObserver(Observer):
    """Records which nodes are cordoned, every second and at the end."""

    kind = "cordons"

    @classmethod
    def wanted(cls, scenario, world):
        return any(isinstance(check, NoCordons) for check in scenario.checkers)

    async def wait_ready(self, seconds):
        self.context.nursery.start_soon(self._keep_looking)

    async def finish(self):
        await self._look(is_final=True)

    async def _keep_looking(self):
        while True:
            await self._look(is_final=False)
            await trio.sleep(1)

    async def _look(self, *, is_final):
        nodes = (await self.context.api.list(NODES)).items
        names = [node["metadata"]["name"] for node in nodes if node["spec"].get("unschedulable")]
        journal = self.context.journal
        journal.write(Observation(journal.now(), "cordons", {"nodes": names, "final": is_final}))


class NoCordons(Checker):
    """Fails if a node was cordoned at any time."""

    kind = "noCordons"

    def check(self, journal):
        seen = journal.observations("cordons")
        found = [Violation(e.t, f"{node} was cordoned") for e in seen for node in e.data["nodes"]]
        doubt = "" if any(each.data["final"] for each in seen) else "the nodes were not observed"
        return self.conclude("no node was cordoned", found, doubt=doubt)


KIT = (CordonObserver, NoCordons)
