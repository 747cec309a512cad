"""Follows the members of a broker, whose replicas a client cannot read one by one."""

from __future__ import annotations

from typing import Final

import attrs

from k8slite.lab.journal.application_records import MemberInSync, MemberRead
from k8slite.lab.kits.database.members import Members
from k8slite.lab.kits.history.loads.replicas import Values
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

    def _compared(self, state: MemberRead, reference: Values, *_: object) -> MemberRead:
        return state._replace(total=len(reference))
