"""Cached specs do not change any response: a template's second pod is handled like the first."""

from __future__ import annotations

from random import Random
from typing import Any

import orjson
import pytest

from k8slite.api.apply import track_update
from k8slite.api.caches import VALUE_BYTES_MAX, FifoCache
from k8slite.api.encoding.normalise import BadValue, WrongType, normalise
from k8slite.api.encoding.normalise import _struct as walk
from k8slite.api.kinds import KIND
from k8slite.api.meta import Obj, copy
from k8slite.api.schema import get_type
from k8slite.api.validation.pods.spec import validate_pod_spec
from tests.k8slite.api.random_objects import make

SPEC: Obj = {
    "containers": [{"name": "c", "image": "i", "imagePullPolicy": "Always",
                    "terminationMessagePolicy": "File", "resources": {}}],
    "restartPolicy": "Always", "dnsPolicy": "ClusterFirst", "securityContext": {},
    "terminationGracePeriodSeconds": 30,
}  # fmt: skip


def problems(spec: Obj) -> list[Any]:
    errors: list[Any] = []
    validate_pod_spec(spec, "spec", errors)
    return errors


def test_a_spec_is_accepted_again_and_a_wrong_one_refused_again() -> None:
    wrong = {**copy(SPEC), "restartPolicy": "Sometimes"}
    assert [problems(SPEC), problems(SPEC)] == [[], []]
    assert problems(wrong)
    assert problems(wrong) == problems(wrong)


def test_a_shared_part_is_refused_again_and_a_valid_one_still_serves_its_mounts() -> None:
    def spec(number: int, volume: str, mount: str) -> Obj:
        mounts = [{"name": mount, "mountPath": "/data"}]
        container = {**SPEC["containers"][0], "name": f"c{number}", "volumeMounts": mounts}
        return {**SPEC, "containers": [container], "volumes": [{"name": volume, "emptyDir": {}}]}

    for number in range(2):
        assert not problems(spec(number, "data", "data"))
        assert len(problems(spec(number, "data", "other"))) == 1
        assert len(problems(spec(number, "Data", "Data"))) == 2


def test_owners_of_one_template_share_nothing() -> None:
    fields = []
    for name, labels in (("a", {"x": "1"}), ("b", {"y": "1"}), ("c", {"x": "1"})):
        pod: Obj = {"metadata": {"name": name, "labels": labels}, "spec": copy(SPEC)}
        track_update(KIND["pods"], None, pod, "me", "2026-01-01T00:00:00Z")
        fields.append(pod["metadata"]["managedFields"][0]["fieldsV1"])
    assert fields[0] == fields[2]
    assert fields[0]["f:spec"] == fields[1]["f:spec"]
    assert 'k:{"name":"c"}' in fields[0]["f:spec"]["f:containers"]
    assert "f:y" in fields[1]["f:metadata"]["f:labels"]
    fields[0]["f:spec"].clear()
    assert fields[2]["f:spec"]


def test_the_oldest_goes_and_large_values_are_not_kept() -> None:
    recent: FifoCache[int] = FifoCache(2)
    keys = [recent.key({"n": n}) for n in range(3)]
    for n, key in enumerate(keys):
        recent.keep(key, n)
    recent.keep(b"x" * (VALUE_BYTES_MAX + 1), 9)
    assert [recent.find(key) for key in keys] == [None, 1, 2]
    assert recent.find(b"x" * (VALUE_BYTES_MAX + 1)) is None


def test_a_spec_is_normalised_again_as_it_was_at_first() -> None:
    """This holds for specs that are changed, have unknown fields, or are already normalised."""
    for spec, fields in (
        ({**SPEC, "nodeName": "", "priority": None, "x": {"y": 1}}, ["spec.x"]),
        (SPEC, []),
    ):
        found = []
        for name in ("a", "b", "c"):
            unknown: list[str] = []
            pod = {"metadata": {"name": name}, "spec": copy(spec)}
            made = normalise(get_type("core.v1.Pod"), pod, unknown)
            assert unknown == fields
            assert made["spec"] == SPEC
            found.append(made)
        found[0]["spec"]["containers"][0]["name"] = "changed"
        assert found[1]["spec"] == found[2]["spec"] == SPEC


def test_a_spec_of_a_wrong_type_is_refused_each_time() -> None:
    for _ in range(2):
        with pytest.raises(WrongType, match=r"spec\.nodeName of type string"):
            normalise(get_type("core.v1.Pod"), {"spec": {"nodeName": 1}})


@pytest.mark.parametrize("name", ["core.v1.Pod", "apps.v1.Deployment", "core.v1.Service"])
def test_random_specs_are_remembered_as_they_are(name: str) -> None:
    """The reference is a traversal without a cache."""
    type_, rng = get_type(name), Random(1)
    below, compared = type_.fields["spec"].type, 0
    for _ in range(200):
        spec = make(below, rng, 4)
        wanted: list[str] = []
        try:
            plain = walk(below, copy(spec), "spec", wanted)
        except (WrongType, BadValue):
            continue
        for _ in range(2):
            unknown: list[str] = []
            again = normalise(type_, {"spec": copy(spec)}, unknown)["spec"]
            assert orjson.dumps(again) == orjson.dumps(plain)
            assert unknown == wanted
        compared += 1
    assert compared > 20
