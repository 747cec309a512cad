"""Turns a history in Jepsen's format into the records of a journal, and back. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from operator import attrgetter, itemgetter
from typing import Any, Final, Literal, NamedTuple

from k8slite.lab.journal.edn import Keyword, written, written_keyword
from k8slite.lab.journal.history_files import EXAMPLE, HistoryError, entries, text_of
from k8slite.lab.journal.history_keys import STORING, key_text, split_keys
from k8slite.lab.journal.records import Call

OUTCOMES: Final[dict[str, Literal["ok", "fail", "info"]]] = {
    "ok": "ok",
    "fail": "fail",
    "info": "info",
}
NANOSECONDS: Final = 1e9
SETBACK_MAX: Final = 0.01
"""The share of a history's duration by which `time` may go back, as threads race to record."""
UNSORTED: Final = "sort the lines by time, or leave time out if they are in the order of events"


class History(NamedTuple):
    """The calls of a file, ordered by invocation."""

    calls: list[Call]
    early: Mapping[int, float]
    """The time of each line that is earlier than a line before it. The calls have the later one."""
    setback: tuple[float, int]
    """By how many seconds time goes back at most, and in which line."""

    @classmethod
    def read(cls, data: bytes, load: str) -> History:
        """Read a history in EDN, JSON or Jepsen's log format, optionally gzipped.

        Raises HistoryError.
        """
        text = text_of(data)
        pairing = _Pairing(load)
        del data
        for line, entry in entries(text):
            try:
                pairing.add(line, entry)
            except HistoryError as error:
                raise HistoryError(f"line {line}: {error}") from None
        if not pairing.calls:
            raise HistoryError(f"it has no client operations; each is a line such as {EXAMPLE}")
        split_keys(pairing.calls)
        return cls(pairing.calls, pairing.clock.early, pairing.clock.setback)

    def by_time(self) -> list[Call]:
        """The calls that the file would have if its lines were sorted by time."""
        timed = []
        for call in self.calls:
            t = self.early.get(call.invoked, call.t)
            end = max(t, self.early.get(call.completed, call.end)) if call.completed else t
            timed.append(call._replace(t=t, end=end))
        events = [(call.t, call.invoked) for call in timed]
        events += [(call.end, call.completed) for call in timed if call.completed]
        lines = {old: new for new, (_, old) in enumerate(sorted(events), 1)} | {0: 0}
        moved = (c._replace(invoked=lines[c.invoked], completed=lines[c.completed]) for c in timed)
        return sorted(moved, key=attrgetter("invoked"))


def read_history(data: bytes, load: str) -> list[Call]:
    """The calls of a file whose times roughly agree with its lines. Raises HistoryError."""
    history = History.read(data, load)
    setback, line = history.setback
    if setback > SETBACK_MAX * max(call.end for call in history.calls):
        raise HistoryError(f"line {line}: time goes back; {UNSORTED}")
    return history.calls


def history_lines(calls: Iterable[Call]) -> Iterator[str]:
    """Yield a run's history as JSON lines, at the line numbers that its calls refer to."""
    for call, operation in _operations(calls):
        if call.key:
            key = json.loads(call.key)
            value = operation.pop("value")
            time = operation.pop("time")
            operation |= {"key": key, "value": [key, value], "time": time}
        yield json.dumps(operation) + "\n"


def edn_histories(calls: Iterable[Call]) -> Iterator[tuple[str, Iterator[str]]]:
    """Each key with the lines of its history in EDN, since Knossos and elle-cli judge only one."""
    keys: dict[str, list[Call]] = {}
    for call in calls:
        keys.setdefault(call.key, []).append(call)
    return ((key, _edn_lines(same)) for key, same in keys.items())


def _edn_lines(calls: Iterable[Call]) -> Iterator[str]:
    processes: dict[str, int] = {}
    for index, (call, operation) in enumerate(_operations(calls)):
        # Jepsen's processes are numbers, and each ends with its first `info`.
        process = processes.setdefault(call.process, index)
        if operation["type"] == "info" or not call.completed:
            del processes[call.process]
        yield edn_line({**operation, "process": process, "index": index})


def edn_line(operation: Mapping[str, Any]) -> str:
    """An invocation or a completion as Jepsen writes it, with keywords for its words."""
    words: dict[str, Any] = {name: Keyword(operation[name]) for name in ("type", "f")}
    if operation["f"] == "txn" and _is_transaction(operation["value"]):
        words["value"] = [[Keyword(f), *rest] for f, *rest in operation["value"]]
    fields = {**operation, **words}.items()
    return "{" + ", ".join([f"{written_keyword(k)} {written(v)}" for k, v in fields]) + "}\n"


def _operations(calls: Iterable[Call]) -> Iterator[tuple[Call, dict[str, Any]]]:
    """Each invocation and completion with its call, in the order of events."""
    events = [(call.invoked, "invoke", call.t, call.value, call) for call in calls]
    ended = [call for *_, call in events if call.completed]
    events += [(call.completed, call.outcome, call.end, _completion(call), call) for call in ended]
    for _, kind, t, value, call in sorted(events, key=itemgetter(0)):
        process = int(call.process) if call.process.isdecimal() else call.process
        fields = {"process": process, "type": kind, "f": call.f, "value": value}
        yield call, {**fields, "time": round(t * NANOSECONDS)}


def _completion(call: Call) -> Any:
    """Return a completion's value: the call's result, or else its argument, as in Jepsen."""
    has_result = call.outcome == "ok" and (
        call.result is not None or call.f not in {*STORING, "cas"}
    )
    return call.result if has_result else call.value


def _is_transaction(value: Any) -> bool:
    return type(value) is list and all(type(each) is list and len(each) == 3 for each in value)


class _Clock:
    """Converts `time` to seconds since the first line, and notices if it contradicts the lines."""

    def __init__(self) -> None:
        self.early: dict[int, float] = {}
        self._first: float | None = None
        self._latest = 0.0
        self.setback = (0.0, 0)

    def seconds(self, line: int, time: Any) -> float:
        if time is None:
            return self._latest
        if type(time) not in (int, float) or not abs(time) < 2**63:
            raise HistoryError("time must be a number of nanoseconds; convert it, or leave it out")
        if self._first is None:
            self._first = time
        t: float = (time - self._first) / NANOSECONDS
        if t >= self._latest:
            self._latest = t
        else:
            self.early[line] = t
            self.setback = max(self.setback, (self._latest - t, line))
        return self._latest


class _Pairing:
    """Joins each invocation with the next completion of its process."""

    def __init__(self, load: str) -> None:
        self.calls: list[Call] = []
        self.clock = _Clock()
        self._load = load
        self._open: dict[str, int] = {}
        self._words: dict[int | str, str] = {}

    def add(self, line: int, entry: Any) -> None:
        if type(entry) is not dict:
            raise HistoryError(f"an operation is an object such as {EXAMPLE}")
        if "process" not in entry:
            entry = {str(name).removeprefix(":"): value for name, value in entry.items()}
        process = self._word(entry, "process")
        if process == "nemesis":
            return
        kind = self._word(entry, "type")
        value = entry.get("value")
        # Elle does not look at `f`, so histories of transactions may lack it.
        f = "txn" if "f" not in entry and _is_transaction(value) else self._word(entry, "f")
        t = self.clock.seconds(line, entry.get("time"))
        key = "" if (given := entry.get("key")) is None else key_text(given)
        if kind == "invoke":
            self._open[process] = len(self.calls)
            self.calls.append(Call(t, t, self._load, process, f, "info", line, 0, key, value))
            return
        if kind not in OUTCOMES:
            raise HistoryError(f"type is {kind[:40]!r}, but must be invoke, ok, fail or info")
        index = self._open.pop(process, None)
        if index is None and kind == "info" and not process.isdecimal():
            return  # Jepsen's clients have numbers, so this is a nemesis with a name of its own.
        if index is None:
            fix = 'record a line with "type": "invoke" before each operation'
            raise HistoryError(f"process {process[:40]!r} has no operation in progress; {fix}")
        began, _, load, _, its_f, _, invoked, _, its_key, argument, _ = self.calls[index][:11]
        if f != its_f or (key and its_key and key != its_key):
            fix = "give each client a different process number"
            raise HistoryError(f"f or key differs from the invocation in line {invoked}; {fix}")
        self.calls[index] = Call(
            began,
            t,
            load,
            process,
            f,
            OUTCOMES[kind],
            invoked,
            line,
            its_key or key,
            argument,
            value,
        )

    def _word(self, entry: dict[str, Any], name: str) -> str:
        """A field as text, without the colon of a keyword. Equal texts share their memory."""
        given: Any = entry.get(name)
        if type(given) is not str and type(given) is not int:
            raise HistoryError(
                f"{name} is missing, or is not a string or number; write it like {EXAMPLE}"
            )
        if given not in self._words:
            self._words[given] = str(given).removeprefix(":")
        return self._words[given]
