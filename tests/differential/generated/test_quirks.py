"""A quirk excuses the difference that the manual describes, and not one that only resembles it."""

import pytest

from tests.differential.generated.quirks import quirk_of
from tests.differential.generated.trials import Trial, Write

OK = {"status 200": ""}
MAP = Write("apply", "a", {"spec": {"b": {"x": 1}}})
LIST = Write("merge", "b", {"spec": {"b": [{"x": None, "y": 1}]}})
NULL_KIND = Write("apply", "a", {"status": {"kind": None}}, part="/status")
REASON = "status.kind: Invalid value: null: must be a string"


def trial_of(*writes):
    return Trial("things", [{}], True, [*writes])


@pytest.mark.parametrize(
    ("writes", "fact", "is_excused"),
    [
        ([MAP, LIST], ".spec.b.0.x = None", True),
        ([MAP, LIST], r'299 - "unknown field \"spec.b[0].x\""', True),
        ([MAP, LIST], r'299 - "unknown field \"spec.b[0].y\""', False),
        ([MAP, LIST], ".spec.c = None", False),
        ([LIST, LIST], ".spec.b.0.x = None", False),
    ],
)
def test_only_the_nulls_of_a_list_that_replaces_a_map_are_excused(writes, fact, is_excused):
    quirk = quirk_of(trial_of(*writes), OK | {fact: ""}, OK)
    assert quirk == ("nulls in a merge patch's list" if is_excused else "")


@pytest.mark.parametrize(
    ("write", "found", "is_excused"),
    [
        (NULL_KIND, {"status 400": f"cannot be handled: {REASON}"}, True),
        (NULL_KIND, {"status 400": "another reason"}, False),
        (NULL_KIND, OK, False),
        (NULL_KIND._replace(part=""), {"status 400": REASON}, False),
    ],
)
def test_a_malformed_status_must_be_refused_for_the_same_reason(write, found, is_excused):
    quirk = quirk_of(trial_of(write), {"status 500": REASON}, found)
    assert quirk == ("malformed resource in an applied status" if is_excused else "")


@pytest.mark.parametrize(("manager", "is_excused"), [("a", True), ("b", False)])
def test_an_item_may_move_in_the_apply_that_empties_it(manager, is_excused):
    first = Write("apply", manager, {"spec": [{"k": 1, "v": {"x": 1}}]})
    second = Write("apply", "a", {"spec": [{"k": 2, "v": {"x": 1}}, {"k": 1, "v": {}}]})
    quirk = quirk_of(trial_of(first, second), {"status 422": "", "spec[1].v": '"null"'}, OK)
    assert quirk == ("emptied by apply" if is_excused else "")


@pytest.mark.parametrize(
    ("theirs", "is_excused"),
    [([".spec.x = 7"], True), ([".spec.x = 8"], False), ([".spec.x = 7", ".other = 1"], False)],
)
def test_an_emptied_map_may_only_be_replaced_by_its_default(theirs, is_excused):
    schema = {"properties": {"spec": {"default": {"x": 7}}}}
    writes = [Write("apply", "a", {"spec": {"x": 1}}), Write("apply", "a", {"spec": {}})]
    expected = OK | dict.fromkeys(theirs, "")
    quirk = quirk_of(Trial("things", [schema], False, writes), expected, OK | {".spec.y = 0": ""})
    assert quirk == ("emptied by apply" if is_excused else "")


@pytest.mark.parametrize(
    ("fact", "is_excused"),
    [
        (".owners.c Update generated.example/v1 .f:status.f:5xx = {}", True),
        (".owners.c Update generated.example/v1 .f:status.f:a = {}", False),
        (".status.5xx = None", False),
    ],
)
def test_only_an_owner_of_a_null_in_a_default_is_excused(fact, is_excused):
    schema = {"properties": {"status": {"default": {"a": "5%", "5xx": None}}}}
    trial = Trial("things", [schema], False, [Write("replace", "c", {"spec": "%"})])
    owned = OK | {".owners.c Update generated.example/v1 .f:spec = {}": ""}
    quirk = quirk_of(trial, owned | {fact: ""}, owned)
    assert quirk == ("owner of a default's null" if is_excused else "")
    assert not quirk_of(trial, owned, owned | {fact: ""})
