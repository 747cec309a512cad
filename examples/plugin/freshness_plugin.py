"""A workload for replicas that may lag: each write must be readable everywhere within a time.

It uses the operations of a register, so the ready-made clients serve it.
"""

from collections.abc import Sequence

import attrs

from k8slite.experiments import (
    DURATION,
    Answer,
    ApplicationLoad,
    Call,
    Cause,
    Check,
    Client,
    Driver,
    HistoryChecker,
    Measurement,
    Operation,
    number_or_null,
    option,
    option_of,
    proof,
)


@attrs.frozen(kw_only=True)
class FreshnessHistory(HistoryChecker):
    """Checks that no read misses a write that is older than `within`."""

    kind = "freshnessHistory"
    within: float = option(DURATION, "for how long a write may be invisible (default: 1s)", 1.0)

    def check_calls(self, calls: Sequence[Call]) -> Check:
        done = [call for call in calls if call.outcome == "ok"]
        writes = {call.key: call for call in done if call.f == "write"}
        reads = [
            (call, writes[call.key]) for call in done if call.f == "read" and call.key in writes
        ]
        missed = [(read, write) for read, write in reads if read.result != write.value]
        proofs = [
            proof(f"a read missed a write {read.t - write.end:.1f}s old", "stale", read, [write])
            for read, write in missed
            if read.t - write.end > self.within
        ]
        is_tested = any(read.t - write.end > self.within for read, write in reads)
        doubt = "" if is_tested else "no read came long enough after its write"
        measured = [Measurement("reads", len(reads)), Measurement("too stale", len(proofs))]
        claim = "every write was readable in time"
        return self.conclude_from(claim, proofs, measured, doubt, cause=Cause.UNTESTED)


class FreshnessDriver(Driver):
    """Writes each key once, and reads the keys whose writes were acknowledged lately."""

    written: tuple[int, ...] = ()

    def choose(self, client: Client) -> Operation:
        if self.written and self.rng.random() < 0.5:
            return Operation("read", key=self.rng.choice(self.written), returns=number_or_null)
        number = self.new_value()
        return Operation("write", number, key=number)

    def saw(self, client: Client, operation: Operation, answer: Answer) -> None:
        if operation.f == "write" and answer.outcome == "ok":
            self.written = (*self.written[-99:], operation.value)


@attrs.frozen(kw_only=True)
class Freshness(ApplicationLoad):
    """Writes keys and reads them through every pod, to find replicas that lag too much."""

    kind = "freshness"
    operations = ("write", "read")
    writes = ("write",)
    checker = FreshnessHistory

    within: float = option_of(FreshnessHistory, "within")

    def driver(self) -> type[Driver]:
        return FreshnessDriver
