"""What the faults of volumes and stress mean, and where they are refused."""

import pytest

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.pod_faults import Pressure
from k8slite.lab.faults.pods import needs_disks
from k8slite.lab.faults.values import Platform
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.targets import why_not
from tests.k8slite.lab.faults.test_mesh import fault_of

POD = "pod:default/db"
ROOTLESS = ClusterSpec(runtime="oci", proxy="iptables", user_namespace=True, control_planes=1)
NEED_ROOT = ("power-loss", "slow-disk", "hang-disk", "fill", "prepare-disks", "stress")


@pytest.mark.parametrize("kind", NEED_ROOT)
@pytest.mark.parametrize("target", [POD, "leader:db", "lease:default/db"])
def test_what_needs_root_is_refused_by_name_without_it(kind, target):
    reason = why_not(parse_step({kind: target}), ROOTLESS)
    assert reason.startswith(kind)
    assert "needs root" in reason


@pytest.mark.parametrize(
    "step", [{"lose-disk": POD}, {"fill": "node-1"}, {"slow-disk": "raftkv-1"}, {"kill": POD}]
)
def test_the_rest_needs_neither_root_nor_disks(step):
    assert why_not(parse_step(step), ROOTLESS) == ""
    assert not needs_disks(parse_step(step))


@pytest.mark.parametrize("kind", [*NEED_ROOT, "lose-disk"])
def test_pods_without_programs_are_refused(kind):
    fault = parse_step({kind: POD})
    assert "simulated pods run no programs" in fault.why_not(Platform("simulation", 3))
    assert "use the runtime oci" in why_not(fault, ClusterSpec(runtime="fake"))


@pytest.mark.parametrize(
    ("step", "words"),
    [
        ({"power-loss": "node-1"}, "power-loss of nodes needs root"),
        ({"power-loss": "zone:a"}, "--simulate"),
        ({"power-loss": ["node-1", POD]}, "mixes pods"),
        ({"lose-disk": ["raftkv-1", POD]}, "mixes pods"),
        ({"stress": "node-1"}, "only pods"),
        ({"prepare-disks": "raftkv-1"}, "only pods"),
    ],
)
def test_other_targets_are_refused(step, words):
    fault = parse_step({kind: {"target": target} for kind, target in step.items()})
    assert words in why_not(fault, ROOTLESS)


@pytest.mark.parametrize(
    ("options", "pressure"),
    [
        ({}, Pressure(workers=1)),
        ({"cpu": 2, "load": "80%"}, Pressure(workers=2, load=0.8)),
        ({"memory": "256Mi"}, Pressure(memory_bytes=256 << 20)),
        ({"memory": "1.5GB", "cpu": 1}, Pressure(memory_bytes=1_500_000_000, workers=1)),
        ({"memory": "50%", "container": "db"}, Pressure(memory_share=0.5, containers=("db",))),
    ],
)
def test_stress_has_these_options(options, pressure):
    assert parse_step({"stress": {"target": POD, **options}}).effect == pressure


@pytest.mark.parametrize("size", ["256", "0%", "101%", "much", "-1Gi", True, "9" * 400])
def test_a_size_that_cannot_be_meant_is_refused(size):
    with pytest.raises(Invalid, match="memory: must be a size"):
        parse_step({"stress": {"target": POD, "memory": size}})


def test_stress_chaos_is_a_stress():
    stressors = "cpu: {workers: 2, load: 50}, memory: {workers: 4, size: 256MB, oomScoreAdj: 9}"
    fault = fault_of(f"containerNames: [db], stressors: {{{stressors}}}", "StressChaos")
    assert fault.effect == Pressure(
        containers=("db",), workers=2, load=0.5, memory_bytes=256_000_000, oom_score_adj=9
    )
    for spec, words in (
        ("stressors: {}", "needs cpu or memory"),
        ("stressors: {cpu: {workers: 1, options: [--cpu-method, fft]}}", "stress-ng options"),
        ("stressngStressors: --io 1, stressors: {cpu: {workers: 1}}", "use `stressors`"),
    ):
        with pytest.raises(Invalid, match=words):
            fault_of(spec, "StressChaos")
