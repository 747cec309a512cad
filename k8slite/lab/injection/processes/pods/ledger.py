"""Persists the injector's faults and evidence, so that it can resume after a crash."""

from __future__ import annotations

import logging
from collections import Counter, defaultdict
from collections.abc import Sequence

import attrs

from k8slite.cluster.control_socket.messages import from_json, to_json
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.runtime.local.records import read_json, start_time, write_json
from k8slite.lab.faults.points import CallsSeen
from k8slite.lab.injection.processes.pods import channel
from k8slite.lab.injection.processes.pods.aiming import AimedFault

log = logging.getLogger(__name__)


@attrs.frozen
class _Saved:
    """A fault in the state file."""

    id: int
    aimed: AimedFault
    counters: dict[str, int]
    counted: tuple[str, ...]
    observed: tuple[str, ...] = ()
    calls: CallsSeen | None = None


class Ledger:
    """The active pod faults and their evidence, by fault ID."""

    def __init__(self, layout: Layout, counters: defaultdict[int, Counter[str]]) -> None:
        self._file = channel.state_file(layout)
        self.faults: dict[int, AimedFault] = {}
        self.counters = counters
        """The counters of each fault. A fault has taken effect once one of them is above 0."""
        self.observed: defaultdict[int, list[str]] = defaultdict(list)
        """Evidence in words, which follows the counters."""
        self.calls: defaultdict[int, CallsSeen] = defaultdict(CallsSeen)
        """What the tracers have seen, for each fault of calls."""
        self.stopped = channel.stopped_processes(layout)
        """The start times of the processes that faults have stopped, by pid, parents first."""
        self._counted: defaultdict[int, set[str]] = defaultdict(set)
        self._written: object = None
        for saved in from_json(list[_Saved], (read_json(self._file) or {"faults": []})["faults"]):
            self.faults[saved.id] = saved.aimed
            self.counters[saved.id] = Counter(saved.counters)
            self.observed[saved.id] = list(saved.observed)
            self._counted[saved.id] = set(saved.counted)
            if saved.calls:
                self.calls[saved.id] = saved.calls

    def count_once(self, fault_id: int, counter: str, key: str) -> bool:
        """Count `key`, such as a container ID, once per fault. Return whether it was new."""
        is_new = key not in self._counted[fault_id]
        self.counters[fault_id][counter] += is_new
        self._counted[fault_id].add(key)
        return is_new

    def remember_stopped(self, pids: Sequence[int]) -> None:
        if self.stopped.keys() != set(pids):
            self.stopped = {pid: start_time(pid) or 0 for pid in pids}
            self.save()

    def forget(self, fault_id: int) -> None:
        """Drop the evidence of a fault that has ended."""
        for each in (self.counters, self.observed, self.calls, self._counted):
            each.pop(fault_id, None)

    def save(self) -> None:
        faults = [
            _Saved(
                i,
                aimed,
                self.counters[i],
                tuple(self._counted[i]),
                tuple(self.observed[i]),
                self.calls.get(i),
            )
            for i, aimed in self.faults.items()
        ]
        state = to_json({"faults": faults, "stopped": [*self.stopped.items()]})
        if state == self._written:
            return
        try:
            write_json(self._file, state)
            self._written = state
        except OSError as error:  # healing must also work on a full disk
            log.error("cannot save the pod faults: %s", error)
