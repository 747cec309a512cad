"""A replicated set, register, queue, lock and database. `traits` switch their bugs and habits on.

A fault hits the first pod. It is a partition or a kill, and a service is told of its start and end.
"""

import math
from collections import defaultdict

import trio

OK, INFO = {"type": "ok"}, {"type": "info"}
REFUSED = {"type": "fail"}
DOWN = {"type": "fail", "error": "no connection"}


def ok(value):
    return {**OK, "value": value}


def appends(op):
    return op["f"] == "txn" and any(f == "append" for f, _, _ in op["value"])


class Service:
    """What all of them share: latency, a pod that the fault takes away, and clumsy answers."""

    def __init__(self, traits, chance, pods):
        self.traits, self.chance, self.pods = traits, chance, pods
        self.fault, self.has_failed = "", False
        self.has_struck = False
        """Whether a bug has done something that a client can see."""

    def begin_fault(self, kind):
        self.fault, self.has_failed = kind, True
        if "forgetful" in self.traits:
            self.forget()

    def end_fault(self):
        self.fault = ""

    def is_cut_off(self, pod):
        return self.fault == "partition" and pod == self.pods[0]

    def serves_alone(self, pod):
        """Whether a pod goes on without the others, which only some bugs and habits let it."""
        return self.is_cut_off(pod) and not self.traits.isdisjoint({"lost", "diverged", "merges"})

    def once(self, trait):
        """Whether a bug strikes now. Each does so once, after the fault has begun."""
        strikes = trait in self.traits and self.has_failed and not self.has_struck
        self.has_struck |= strikes
        return strikes

    async def answer(self, client, op):
        chance, pod = self.chance, client.pod
        await trio.sleep(chance.uniform(0.001, 0.15 if "slow answers" in self.traits else 0.008))
        if "followers refuse" in self.traits and pod != self.pods[-1] and self.needs_leader(op):
            return {**REFUSED, "error": "not the leader"}
        if self.fault and pod == self.pods[0] and not self.serves_alone(pod):
            return DOWN
        is_unsure = "timeouts" in self.traits and self.has_failed and self.may_time_out(op)
        if is_unsure and chance.random() < 0.1:
            if chance.random() < 0.5:
                self.apply(client, op)
            return INFO
        answer = self.apply(client, op)
        if "retries" in self.traits and self.may_repeat(op) and chance.random() < 0.2:
            self.apply(client, op)
        if (op["f"] in ("add", "enqueue") or appends(op)) and self.once("dirty"):
            return DOWN
        return answer

    def needs_leader(self, op):
        return True

    def may_time_out(self, op):
        return True

    def may_repeat(self, op):
        return op["f"] in ("add", "write", "enqueue", "acquire")


class Delays:
    """For how long a write stays invisible, by one of several patterns."""

    def __init__(self, chance, low, high):
        self._chance, self._longest = chance, chance.uniform(low, high)
        self._pattern = chance.choice(("constant", "random", "every fifth", "after the start"))
        self._count = 0

    def __call__(self):
        self._count += 1
        if self._pattern == "random":
            return self._chance.uniform(0, self._longest)
        is_prompt = {"every fifth": self._count % 5, "after the start": self._count < 6}
        return 0 if is_prompt.get(self._pattern) else self._longest


class Set(Service):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.arrivals = {pod: {} for pod in self.pods}
        """When each element is, or will be, at each pod."""
        self.extra = {pod: [] for pod in self.pods}
        self._taken_alone = []
        self._delay = Delays(self.chance, 0.1, 25)

    def needs_leader(self, op):
        return op["f"] == "add"

    def forget(self):
        self.has_struck = True
        self.arrivals = {pod: {} for pod in self.pods}

    def end_fault(self):
        super().end_fault()
        for value in self._taken_alone if "lost" in self.traits else ():
            self.has_struck = True
            for arrivals in self.arrivals.values():
                del arrivals[value]
        later = trio.current_time() + self.chance.uniform(1, 25)
        for value in self._taken_alone if "merges" in self.traits else ():
            for pod in self.pods[1:]:
                self.arrivals[pod][value] = later

    def apply(self, client, op):
        now, own = trio.current_time(), client.pod
        if op["f"] == "read":
            found = [value for value, t in self.arrivals[own].items() if t <= now]
            return ok(found + self.extra[own])
        value, victim = op["value"], self.chance.choice(self.pods)
        if self.serves_alone(own):
            self._taken_alone.append(value)
            self.has_struck |= "diverged" in self.traits
        if self.once("invented"):
            self.extra[victim].append(10**6)
        if self.once("duplicated"):
            self.extra[victim].append(value)
        delay = self._delay()
        for pod in self.pods:
            self.arrivals[pod].setdefault(value, now + self._time_to(pod, own, delay))
        return OK

    def _time_to(self, pod, own, delay):
        if "slow delivery" in self.traits:
            return delay
        if "stuck" in self.traits and self.has_failed and pod == self.pods[0]:
            self.has_struck = True
            return math.inf
        if pod != own and self.serves_alone(own):
            return math.inf
        if "lag beyond the limit" in self.traits:
            return 0 if pod == own else 600
        return delay if "lag" in self.traits and pod != own else 0


class Register(Service):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.values, self._copy = {}, {}
        self._older = defaultdict(list)

    def begin_fault(self, kind):
        super().begin_fault(kind)
        self._copy = dict(self.values)

    def forget(self):
        self.values = {}

    def apply(self, client, op):
        values = self._copy if self.serves_alone(client.pod) else self.values
        key, value = op["key"], op.get("value")
        if op["f"] == "read":
            return self._read(values, key)
        if op["f"] == "cas" and (values.get(key) != value[0] or "no cas" in self.traits):
            return REFUSED
        self._older[key].append((trio.current_time(), values.get(key)))
        values[key] = value if op["f"] == "write" else value[1]
        if "dirty" in self.traits and self.has_failed and op["f"] == "write":
            return DOWN if self.chance.random() < 0.3 else OK
        return OK

    def _read(self, values, key):
        # It was replaced so long ago that no write of it can still be under way.
        old = [value for t, value in self._older[key] if t < trio.current_time() - 0.4]
        if old and self.once("stale"):
            return ok(old[-1])
        return ok(10**6 if self.once("invented") else values.get(key))


class Queue(Service):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.messages = []
        """Pairs of the time from which a message can be taken, and the message."""
        self._delivered = []
        self._delay = Delays(self.chance, 0.1, 25)

    def forget(self):
        self.has_struck, self.messages = bool(self.messages), []

    def end_fault(self):
        super().end_fault()
        if "redelivers" in self.traits:
            self.messages += [(0, each) for each in self._delivered]

    def may_time_out(self, op):
        return op["f"] == "enqueue"  # a dequeue with an unknown outcome may take a message for good

    def apply(self, client, op):
        now = trio.current_time()
        if op["f"] == "dequeue":
            due = next((each for each in self.messages if each[0] <= now), None)
            if due is None:
                return ok(None)
            self.messages.remove(due)
            self._delivered.append(due[1])
            return ok(due[1])
        if self.serves_alone(client.pod):
            self.has_struck = True
            return OK
        delay = self._delay() if "slow delivery" in self.traits else 0
        if "lag beyond the limit" in self.traits:
            delay += 600
        self.messages += [(now + delay, op["value"])] * (1 + self.once("duplicated"))
        if self.once("invented"):
            self.messages.append((now, 10**6))
        return OK


class Lock(Service):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.holder, self.since, self.token = None, 0, 0
        self._holder_alone = None
        has_lease = not self.traits.isdisjoint({"expires", "stated lease"})
        self.lease = self.chance.choice((1, 2, 5)) if has_lease else math.inf

    def forget(self):
        self.holder, self.has_struck = None, True

    def end_fault(self):
        super().end_fault()
        if "old tokens" in self.traits:
            self.token, self.has_struck = 0, True

    def apply(self, client, op):
        now, holder = trio.current_time(), self.holder
        if self.serves_alone(client.pod) and op["f"] == "acquire" and not self.has_struck:
            self.has_struck = holder is not client
            return OK
        if op["f"] == "release":
            self.holder = None if holder is client else holder
            return OK
        is_alive = holder is not None and holder.returncode is None
        if is_alive and holder is not client and now < self.since + self.lease:
            return {**REFUSED, "error": f"taken by {holder.environment['K8SLITE_PROCESS']}"}
        self.holder, self.since, self.token = client, now, self.token + 1
        return ok(self.token)


class Lists(Service):
    """Transactions run one at a time. Only those that just read can get an older snapshot."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.lists = defaultdict(dict)
        """For each key, its elements in order, each with the time of its commit."""
        self._taken_alone, self._locked = set(), None
        self._lag = 600 if "lag beyond the limit" in self.traits else self.chance.uniform(0.1, 8)

    def needs_leader(self, op):
        return appends(op)

    def forget(self):
        self.has_struck = True
        self.lists.clear()

    def end_fault(self):
        super().end_fault()
        for elements in self.lists.values() if "lost" in self.traits else ():
            for element in self._taken_alone & elements.keys():
                del elements[element]

    def _snapshot(self, pod, op):
        is_behind = pod == self.pods[0] and self.traits & {"lag", "lag beyond the limit"}
        is_unlucky = "stale snapshots" in self.traits and self.chance.random() < 0.5
        is_stale = (is_behind or is_unlucky) and not appends(op)
        return trio.current_time() - self._lag if is_stale else math.inf

    def apply(self, client, op):
        steps, snapshot = op["value"], self._snapshot(client.pod, op)
        if any(f == "append" and key == self._locked for f, key, _ in steps):
            return REFUSED
        done = [self._step(client.pod, snapshot, *step) for step in steps]
        is_candidate = self.has_failed and self._locked is None and len(steps) == 1 and appends(op)
        if "commit in doubt undone" in self.traits and is_candidate:
            self._locked = steps[0][1]  # so that no later append shows the loss
            return INFO
        # Only the reads after the load are longer, and one of those could be the very last.
        was_read = len(steps) <= 4 and any(key == self._locked for _, key, _ in steps)
        if was_read and self.once("commit in doubt undone"):
            self.lists[self._locked].popitem()
        return ok(done)

    def _step(self, pod, snapshot, f, key, element):
        if f == "append":
            self.lists[key][element] = trio.current_time()
            if self.serves_alone(pod):
                self._taken_alone.add(element)
                self.has_struck = True
            return [f, key, element]
        hidden = self._taken_alone if pod != self.pods[0] else ()
        found = [
            each for each, t in self.lists[key].items() if t <= snapshot and each not in hidden
        ]
        if self.once("invented"):
            found.append(10**6)
        if found and self.once("duplicated"):
            found.append(found[-1])
        return [f, key, found]


SERVICES = {"set": Set, "register": Register, "queue": Queue, "lock": Lock, "append": Lists}
