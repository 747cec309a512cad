"""JSON values are equal if their types and contents are, whatever Python's `==` says."""

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st

from k8slite.api.equality import json_equal, json_key, write_whole_numbers
from k8slite.api.patch.merge_patch import create_merge_patch, merge_patch

VALUES = st.recursive(
    st.sampled_from([0, 0.0, False, 1, 1.0, True, 1.5, "1", "1.0,", None]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from("ab"), inner),
    max_leaves=4,
)


def typed(value):
    if isinstance(value, dict):
        return {name: typed(item) for name, item in value.items()}
    if isinstance(value, list):
        return [typed(item) for item in value]
    return isinstance(value, bool), value


@given(VALUES, VALUES)
def test_equality_and_keys_agree_with_a_comparison_of_every_leaf(one, other):
    expected = typed(one) == typed(other)
    assert json_equal(one, other) == expected
    assert (json_key(one) == json_key(other)) == expected


@pytest.mark.parametrize(("old", "new"), [(0, False), ([1], [True]), ({"a": 1.0}, {"a": True})])
def test_a_merge_patch_carries_a_change_of_type(old, new):
    patch = create_merge_patch({"v": old}, {"v": new})
    assert orjson.dumps(merge_patch({"v": old}, patch)) == orjson.dumps({"v": new})


def test_whole_numbers_are_written_as_integers():
    obj = {"a": [1.0, 1.5, True, "2.0,"], "b": {"c": -3.0}, "huge": 1e30}
    write_whole_numbers(obj)
    assert repr(obj) == "{'a': [1, 1.5, True, '2.0,'], 'b': {'c': -3}, 'huge': 1e+30}"
