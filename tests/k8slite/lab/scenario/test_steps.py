"""Repetitions and random choices expand into plain steps, by the seed alone."""

from k8slite.lab.scenario.steps import (
    Heal,
    Parallel,
    Random,
    Repeat,
    Sequence,
    Wait,
    expand,
    planned_seconds,
    size,
)

A, B, C = Heal("a"), Heal("b"), Heal("c")


def test_a_repetition_for_a_time_has_as_many_rounds_as_fill_it():
    assert expand((Repeat((A, Wait(0.1)), seconds=0.3),), 0) == (A, Wait(0.1)) * 3
    assert expand((Repeat((A, Wait(2)), seconds=3),), 0) == (A, Wait(2)) * 2


def test_branches_stay_apart():
    steps = (Parallel((Repeat((A, Wait(1)), times=2), Sequence((Wait(3),)))), B)
    assert expand(steps, 0) == (Parallel((Sequence((A, Wait(1), A, Wait(1))), Wait(3))), B)
    assert planned_seconds(steps) == 3


def test_the_seed_decides_each_draw():
    steps = (Random((A, B, Sequence((C, Wait(4)))), every=1, seconds=30),)
    drawn = [expand(steps, seed) for seed in range(20)]
    assert drawn == [expand(steps, seed) for seed in range(20)]
    assert len(set(drawn)) == 20
    assert {A, B, C} <= set().union(*drawn)
    assert all(30 <= planned_seconds(each) < 35 and len(each) <= size(steps) for each in drawn)
