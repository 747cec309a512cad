"""Faults declare their traits, and checks read them from the journal."""

import pytest

from k8slite.lab.faults.vocabulary import BUILT_IN, parse_step
from k8slite.lab.journal import FaultEnded, FaultStarted, Journal, Phase
from k8slite.lab.journal.codec import decode, encode
from k8slite.lab.journal.service_records import ContainerRestarted
from k8slite.lab.journal.traits import FaultTraits, Trait
from k8slite.lab.kits.service.restarts import unrequested_restarts


def test_every_built_in_fault_declares_its_traits():
    assert [cls.kind for cls in BUILT_IN if "traits" not in vars(cls)] == []


@pytest.mark.parametrize(
    ("kind", "spec", "native"),
    [
        ("PodChaos", {"action": "pod-failure"}, "kill"),
        ("NetworkChaos", {"action": "partition"}, "partition"),
        ("NetworkChaos", {"action": "loss", "loss": {"loss": "20"}}, "drop"),
        ("NetworkChaos", {"action": "delay", "delay": {"latency": "1s"}}, "delay"),
        ("TimeChaos", {"timeOffset": "1h"}, "skew"),
        ("StressChaos", {"stressors": {"cpu": {"workers": 1}}}, "stress"),
    ],
)
def test_a_chaos_mesh_manifest_has_the_traits_of_the_equivalent_fault(kind, spec, native):
    manifest = {
        "apiVersion": "chaos-mesh.org/v1alpha1",
        "kind": kind,
        "metadata": {"name": "test"},
        "spec": {"mode": "all", "selector": {"labelSelectors": {"app": "web"}}, **spec},
    }
    (equivalent,) = (cls for cls in BUILT_IN if cls.kind == native)
    assert parse_step({"chaos-mesh": manifest}).traits == equivalent.traits


@pytest.mark.parametrize(
    ("kind", "recorded", "is_blamed"),
    [
        ("plugin", Trait.NONE, True),
        ("plugin", None, False),
        ("delay", Trait.MAY_END_CONTAINERS, False),
        ("delay", None, True),
    ],
)
def test_a_faults_name_matters_only_if_no_traits_were_recorded(kind, recorded, is_blamed):
    records = [
        Phase(0, "steps"),
        FaultStarted(1, 1, kind, kind, ["default/web-0"]),
        ContainerRestarted(2, "default/web-0", "web", code=1),
        FaultEnded(3, 1),
    ]
    if recorded is not None:
        records.append(decode(encode(FaultTraits.of(1, 1, recorded))))
    assert bool(unrequested_restarts(Journal(records))) == is_blamed


def test_traits_of_a_later_release_are_ignored():
    assert FaultTraits(0, 1, ["STOPS", "MELTS"]).traits == Trait.STOPS
