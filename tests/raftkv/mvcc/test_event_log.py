"""The event log behaves like a list of the events of each revision."""

import random

from raftkv.mvcc.event_log import EventLog


def test_the_event_log_equals_a_list():
    rng = random.Random(0)
    log = EventLog()
    plain = []

    def draw_events():
        pair = (b"k", rng.randbytes(2), 1, 2, 1, 0)
        kinds = rng.choices(("put", "put", "delete"), k=rng.choice((0, 1, 1, 2)))
        return tuple((kind, pair, rng.choice((None, pair[::-1]))) for kind in kinds)

    for _ in range(500):
        at = rng.randint(0, len(plain))
        replaced = draw_events()
        added = draw_events()
        replaces = rng.random() < 0.2
        deletes = rng.random() < 0.05
        for either in (log, plain):
            either.append(added)
            if replaces:
                either[at] = replaced
        assert (len(log), log[at], log[at : at + 5]) == (len(plain), plain[at], plain[at : at + 5])
        if deletes:
            del log[:at], plain[:at]
