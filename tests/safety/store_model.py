"""A store with tiny thresholds, random commands for it, and a model that copies every revision."""

import operator
import random

from raftkv import errors
from raftkv.mvcc import ranges, snapshot
from raftkv.mvcc.commands import validate
from raftkv.mvcc.machine import Machine
from tests.raftkv.mvcc.twin import inside
from tests.raftkv.thresholds import shrink

KEYS = [b"\0", b"a", b"a\0", b"aa", b"ab", b"b", b"ba", b"b\xff", b"c", b"d", b"e", b"\xff"]
VALUES = [b"", b"1", b"22"]
EVERYTHING = (b"\0", b"\0")
FIELDS = {"value": 1, "create": 2, "mod": 3, "version": 4, "lease": 5}
RELATIONS = {"=": operator.eq, "!=": operator.ne, "<": operator.lt, ">": operator.gt}
THRESHOLDS = (
    "step_keys", "short_read_keys", "page_pairs", "sweep_events", "tuple_versions", "few_watches",
    "history_revisions", "history_events",
)  # fmt: skip


def select(state, key, end):
    return [state[name] for name in sorted(state) if inside(name, key, end)]


class Model:
    def __init__(self):
        self.revision = 1
        self.compacted = 0
        self.states = {1: {}}
        self.events = []
        self.leases = {}
        self._state = {}
        self._written = []

    def apply(self, command):
        """Return the result and the events, or "error" and no events."""
        self._state = dict(self.states[self.revision])
        self._written = []
        try:
            result = self._run(command)
        except errors.KvError:
            return "error", []
        self.revision = self._now()
        self.states[self.revision] = self._state
        self.events += self._written
        return result, self._written

    def history(self):
        return [
            (kind, pair, previous if pair[3] > self.compacted else None)
            for kind, pair, previous in self.events
            if pair[3] >= self.compacted
        ]

    def size(self):
        pairs = [pair for _, pair, _ in self.events if pair[3] > self.compacted]
        pairs += self.states[self.compacted or 1].values()
        return sum(len(key) + len(value) for key, value, *_ in pairs)

    def _run(self, command):
        return getattr(self, f"_{command[0]}")(*command[1:])

    def _now(self):
        return self.revision + bool(self._written)

    def _range(self, key, end, limit, revision, keys_only, count_only):
        require(not revision or self.compacted <= revision <= self.revision)
        pairs = select(self.states[revision] if revision else self._state, key, end)
        if count_only:
            return [], len(pairs), False, self._now()
        page = [(p[0], b"", *p[2:]) if keys_only else p for p in pairs[: limit or None]]
        return page, len(pairs), len(page) < len(pairs), self._now()

    def _put(self, key, value, lease, wants_previous):
        old = self._state.get(key)
        require(not lease or lease in self.leases)
        require(old or None not in (value, lease))
        value = old[1] if value is None else value
        lease = old[5] if lease is None else lease
        now = self.revision + 1
        self._state[key] = (
            key,
            value,
            old[2] if old else now,
            now,
            old[4] + 1 if old else 1,
            lease,
        )
        self._written.append(("put", self._state[key], old))
        return now, old if wants_previous else None

    def _delete(self, key, end, wants_previous):
        pairs = select(self._state, key, end)
        for pair in pairs:
            del self._state[pair[0]]
            self._written.append(("delete", (pair[0], b"", 0, self.revision + 1, 0, 0), pair))
        return self._now(), len(pairs), pairs if wants_previous else []

    def _holds(self, key, end, target, relation, operand):
        pairs = select(self.states[self.revision], key, end)
        if not pairs:
            return target != "value" and RELATIONS[relation](0, operand)
        return all(RELATIONS[relation](pair[FIELDS[target]], operand) for pair in pairs)

    def _txn(self, compares, success, failure):
        succeeded = all(self._holds(*compare) for compare in compares)
        results = [self._run(operation) for operation in (success if succeeded else failure)]
        return self._now(), succeeded, results

    def _compact(self, revision):
        require(self.compacted < revision <= self.revision)
        self.compacted = revision
        return (self.revision,)

    def _lease_grant(self, lease, ttl):
        require(lease not in self.leases)
        self.leases[lease] = (ttl, 0)
        return self.revision, lease, ttl

    def _lease_checkpoint(self, lease, remaining):
        require(lease in self.leases)
        ttl, _ = self.leases[lease]
        self.leases[lease] = (ttl, min(ttl, remaining))
        return (self.revision,)

    def _lease_revoke(self, lease):
        require(self.leases.pop(lease, None))
        for pair in select(self._state, *EVERYTHING):
            if pair[5] == lease:
                self._delete(pair[0], None, False)
        return (self._now(),)


def require(condition):
    if not condition:
        raise errors.InvalidRequest


class RandomStore:
    def __init__(self, seed, monkeypatch):
        self.rng = rng = random.Random(seed)
        sizes = {name: rng.choice([1, 2, 3, 5, 20]) for name in THRESHOLDS}
        shrink(monkeypatch, **sizes, snapshot_piece_bytes=rng.choice([5, 50, 500]))
        monkeypatch.setattr(snapshot, "PIECE", rng.randint(2, 5))
        monkeypatch.setattr(ranges, "FIRST_STEP_KEYS", rng.randint(1, 3))
        self.machine = Machine()
        self.model = Model()

    def chance(self, share=0.5):
        return self.rng.random() < share

    def span(self):
        key = self.rng.choice(KEYS)
        other = self.rng.choice(KEYS)
        return self.rng.choice([(key, None), (key, b"\0"), (key, other), (b"a", b"b"), EVERYTHING])

    def revision(self):
        """A revision that is readable, or just outside of those."""
        return self.rng.randint(max(1, self.model.compacted - 1), self.model.revision + 1)

    def read(self):
        revision = self.revision() if self.chance(0.6) else 0
        limit = self.rng.randrange(4)
        return ["range", *self.span(), limit, revision, self.chance(0.3), self.chance(0.3)]

    def put(self):
        choice = self.rng.choice
        lease = choice([0, 0, 0, 0, 0, 1, None, *self.model.leases])
        return ["put", choice(KEYS), choice([*VALUES * 3, None]), lease, self.chance()]

    def delete(self):
        return ["delete", *self.span(), self.chance()]

    def compare(self):
        choice = self.rng.choice
        target = choice([*FIELDS])
        operand = choice(VALUES if target == "value" else [0, 1, 2, self.revision()])
        return [*self.span(), target, choice([*RELATIONS]), operand]

    def txn(self, *kinds):
        def branch():
            return [
                self.txn(*kinds) if self.chance(0.1) else self.rng.choice(kinds)()
                for _ in range(self.rng.randrange(4))
            ]

        return ["txn", [self.compare() for _ in range(self.rng.randrange(3))], branch(), branch()]

    def command(self):
        rng = self.rng
        lease = rng.randint(1, 2)
        match rng.choice(["put", "put", "fill", "delete", "txn", "txn", "compact", "lease"]):
            case "put":
                return self.put()
            case "fill":
                lease = rng.choice([0, *self.model.leases])
                return [
                    "txn",
                    [],
                    [["put", k, b"1", lease, False] for k in rng.sample(KEYS, 5)],
                    [],
                ]
            case "delete":
                return self.delete()
            case "compact":
                return ["compact", rng.choice([self.revision(), self.model.revision])]
            case "lease":
                grant = ["lease_grant", lease, 60]
                checkpoint = ["lease_checkpoint", lease, rng.choice([0, 30, 90])]
                return rng.choice([grant, grant, checkpoint, ["lease_revoke", lease]])
        try:
            return validate(self.txn(self.put, self.put, self.delete, self.read, self.read))
        except errors.DuplicateKey:
            return self.command()

    def write(self):
        """Apply a random command, in steps if it is long. Returns its events."""
        command = self.command()
        if self.machine.is_long(command):
            result, events = yield from self.machine.execute_in_steps(command)
        else:
            result, events = self.machine.execute(command)
        assert ("error" if result[0] == "error" else result, events) == self.model.apply(command)
        return events
