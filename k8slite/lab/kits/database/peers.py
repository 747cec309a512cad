"""Follows the members of a broker, whose replicas a client cannot read one by one."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.lab.journal.application_records import MemberInSync, MemberRead
from k8slite.lab.kits.database.members import Members
from k8slite.lab.kits.history.loads.replicas import Values
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads.application.pool import Client
from k8slite.lab.workloads.application.protocol import Answer, Operation

IN_SYNC: Final = Operation("in-sync")


@attrs.define
class Peers(Members):
    """Asks each member whether its replica is current, instead of comparing their messages."""

    async def _has_seed(self, client: Client, seed: Values) -> bool:
        return (await self._look(client)).outcome == "ok"

    async def _look(self, client: Client) -> Answer:
        journal = self._pool.journal
        asked = journal.now()
        answer = await self._ask(client)
        if answer.outcome == "ok":
            self._reached.add(client.pod)
            journal.write(MemberInSync(journal.now(), self._pool.load, client.pod, asked))
        return answer

    def _is_awaited(self, state: MemberRead, pod: PodInfo | None, waited: float) -> bool:
        """No replica catches up with data that the final reads have found to be gone."""
        answers = self._pool.gone.values()
        return not (answers and all(answers)) and super()._is_awaited(state, pod, waited)

    def _compared(self, state: MemberRead, reference: Values, *_: object) -> MemberRead:
        return state._replace(total=len(reference))
