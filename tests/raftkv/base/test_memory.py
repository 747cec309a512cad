"""Memory is released only while the process is quiet, and takes a small share of its time."""

import gc
import weakref

from raftkv.base import memory
from raftkv.base.memory import FREEZES_MAX, Freezer


def releases(busy_until=0, release_seconds=0.001):
    """The times of the releases, with a look in each of 130 seconds."""
    clock, found = {"now": 0, "used": 0.0}, []

    def release():
        found.append(clock["now"])
        clock["used"] += release_seconds

    releaser = memory.Releaser(release, lambda: clock["now"], lambda: clock["used"])
    for clock["now"] in range(130):
        clock["used"] += 0.5 if clock["now"] < busy_until else 0.01
        releaser.look()
    return found


def test_a_quiet_process_releases_in_each_period():
    assert releases() == [25, 50, 75, 100, 125]


def test_a_busy_process_is_not_stopped():
    assert releases(busy_until=70) == [100, 125]


def test_a_slow_release_is_rare():
    assert releases(release_seconds=0.0625) == [25, 88]


def test_old_cycles_are_freed():
    class Node:
        pass

    node = Node()
    node.itself = node
    alive = weakref.ref(node)
    gc.collect(1)  # it is in the oldest generation now
    del node
    memory._release()
    assert alive() is None


def test_objects_are_frozen_after_slow_collections_but_not_again_and_again():
    used, size, frozen = [0.0], [100], []
    freezer = Freezer(lambda: size[0], lambda: frozen.append(size[0]), lambda: used[0])

    def collect(seconds):
        freezer("start", {})
        used[0] += seconds
        freezer("stop", {})

    collect(0.001)
    assert frozen == []
    for size[0] in [100] * 9 + [105, 200]:
        collect(0.1)
    assert frozen == [100] * FREEZES_MAX + [200]
