"""Manifests of Chaos Mesh as faults."""

import json
import math
import random

import pytest
import yaml

from k8slite.cluster.control_socket.messages import from_json, to_json
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.effect_values import Deleted, Killed, KilledOnce
from k8slite.lab.faults.mesh import MESH
from k8slite.lab.faults.pod_faults import Bucket, Chance, PodFault, Shaping
from k8slite.lab.faults.vocabulary import describe, make_fault, parse_step, write_step
from k8slite.lab.targets.pods import PodInfo, select_pods


def manifest(spec, kind="NetworkChaos", **more):
    return {
        "apiVersion": "chaos-mesh.org/v1alpha1",
        "kind": kind,
        "metadata": {"name": "trouble", "namespace": "shop"},
        "spec": {"mode": "all", "selector": {}, **yaml.safe_load(f"{{{spec}}}")},
        **more,
    }


def fault_of(spec, kind="NetworkChaos"):
    return MESH.read(manifest(spec, kind)).manifest.fault


def pod(name, namespace="shop", node="node-1", phase="Running", labels=None, annotations=None):
    meta = {"name": name, "namespace": namespace, "labels": labels, "annotations": annotations}
    return {"metadata": meta, "spec": {"nodeName": node}, "status": {"phase": phase}}


NODES = [{"metadata": {"name": f"node-{n}", "labels": {"rack": f"r{n}"}}} for n in (1, 2, 3)]
PODS = PodInfo.of(
    [
        pod("web-1", labels={"app": "web", "tier": "front"}),
        pod("web-2", node="node-2", labels={"app": "web"}, annotations={"canary": "yes"}),
        pod("db", node="node-3", labels={"app": "db"}),
        pod("job", phase="Pending"),
        pod("other", namespace="default", labels={"app": "web"}),
    ],
    NODES,
)


def selected(spec, seed=0):
    (pods,) = fault_of(f"action: pod-kill, {spec}", "PodChaos").pods
    return " ".join(each.name for each in select_pods(pods, PODS, random.Random(seed)))


@pytest.mark.parametrize(
    ("selector", "names"),
    [
        ("", "db job web-1 web-2"),
        ("namespaces: [default, shop], labelSelectors: {app: web}", "other web-1 web-2"),
        (
            "labelSelectors: {app: web},expressionSelectors: [{key: tier, operator: DoesNotExist}]",
            "web-2",
        ),
        ("expressionSelectors: [{key: app, operator: NotIn, values: [web, x]}]", "db job"),
        ("annotationSelectors: {canary: 'yes'}", "web-2"),
        ("fieldSelectors: {metadata.name: db}", "db"),
        ("nodes: [node-2], nodeSelectors: {rack: r3}", "db web-2"),
        ("nodeSelectors: {rack: none}", ""),
        ("podPhaseSelectors: [Pending]", "job"),
        ("podPhaseSelectors: ['!Pending'], nodes: [node-1]", "web-1"),
        ("pods: {default: [other], shop: [db]}, labelSelectors: {app: none}", "other db"),
    ],
)
def test_selectors(selector, names):
    assert selected(f"selector: {{{selector}}}") == names


@pytest.mark.parametrize(
    ("mode", "counts"),
    [
        ("one", {1}),
        ("fixed, value: '3'", {3}),
        ("fixed, value: '9'", {4}),
        ("fixed-percent, value: '26'", {2}),
        ("random-max-percent, value: '30'", {0, 1, 2}),
    ],
)
def test_modes(mode, counts):
    drawn = {selected(f"mode: {mode}", seed) for seed in range(200)}
    assert {len(names.split()) for names in drawn} == counts
    assert {name for names in drawn for name in names.split()} == {"db", "job", "web-1", "web-2"}


def test_pods_are_chosen_once():
    assert not fault_of("action: partition").pods[0].follows


@pytest.mark.parametrize(
    ("spec", "shaping"),
    [
        ("action: partition", Shaping(loss=Chance(1))),
        ("action: corrupt, corrupt: {corrupt: '5'}", Shaping(corruption=Chance(0.05))),
        (
            "action: netem, loss: {loss: '50', correlation: '25'}, rate: {rate: 8Mbit},"
            "delay: {latency: 1s, jitter: 500ms, reorder: {reorder: '10', gap: 3}}",
            Shaping(
                loss=Chance(0.5, 0.25),
                delay=1,
                jitter=0.5,
                reordering=Chance(0.1),
                reordering_gap=3,
                buckets=(Bucket(1e6),),
            ),
        ),
        (
            "action: bandwidth, bandwidth: {rate: 2kbps, limit: 7, buffer: 9, peakrate: 5000}",
            Shaping(buckets=(Bucket(2000, 9), Bucket(625)), queue_bytes=7),
        ),
    ],
)
def test_network_actions(spec, shaping):
    assert fault_of(spec).effect == shaping


def test_directions_and_targets():
    target = "target: {mode: one, selector: {labelSelectors: {app: db}}}"
    for direction, ways in {
        "to": (True, False),
        "from": (False, True),
        "both": (True, True),
    }.items():
        fault = fault_of(f"action: partition, direction: {direction}, {target}")
        assert (fault.outgoing, fault.incoming) == ways
        assert (fault.peers[0].namespaces, fault.peers[0].count) == (("shop",), 1)
    assert not fault_of("action: partition").incoming


@pytest.mark.parametrize(
    ("spec", "effect", "seconds"),
    [
        ("action: pod-kill, gracePeriod: 3, duration: 9s", Deleted(3), 0),
        ("action: container-kill, containerNames: [app]", KilledOnce(), 0),
        ("action: pod-failure, duration: 1m30s", Killed(), 90),
        ("action: pod-failure", Killed(), math.inf),
    ],
)
def test_pod_actions(spec, effect, seconds):
    fault = MESH.read(manifest(spec, "PodChaos"))
    assert (fault.manifest.fault.effect, fault.duration(20)) == (effect, seconds)


@pytest.mark.parametrize(
    ("given", "message"),
    [
        (manifest("", "KernelChaos"), "kind: the Chaos Mesh kind KernelChaos is not supported"),
        (manifest("", "Workflow"), "kind Workflow is not supported: write its templates"),
        (manifest("", "podchaos"), "did you mean 'PodChaos'"),
        (manifest("action: partition", apiVersion="pingcap.com/v1alpha1"), "apiVersion: must be"),
        (manifest("action: partition", spek={}), "spek: unknown field"),
        (manifest("action: partition", metadata={"namespce": "a"}), "metadata.namespce: unknown"),
        (
            manifest(
                "action: partition",
                metadata={"annotations": {"experiment.chaos-mesh.org/pause": "true"}},
            ),
            "pause: paused experiments are not supported",
        ),
        (manifest("action: duplicate"), "spec.action: the Chaos Mesh action duplicate"),
        (
            manifest("action: netem, duplicate: {duplicate: '1'}"),
            "spec.duplicate: this Chaos Mesh field",
        ),
        (
            manifest("action: partition, remoteCluster: far"),
            "spec.remoteCluster: this Chaos Mesh field",
        ),
        (manifest("action: partition, device: eth1"), 'spec.device: the device "eth1"'),
        (manifest("action: delay"), "spec: 'delay' is missing"),
        (manifest("action: delay, delay: {latency: '90'}"), "spec.delay.latency: the duration 90"),
        (manifest("action: loss, loss: {loss: '101'}"), "spec.loss.loss: must be a percentage"),
        (manifest("action: loss, loss: {loss: '1'}, direction: both"), "spec.direction: only a"),
        (manifest("action: netem, rate: {rate: fast}"), "spec.rate.rate: must be a rate"),
        (manifest("action: partition, externalTargets: ['a b']"), r"spec.externalTargets\[0\]"),
        (manifest("action: partition, mode: fixed"), "spec.value: the mode fixed needs"),
        (manifest("action: partition, selector: {labelSelector: {}}"), "mean 'labelSelectors'"),
        (manifest("action: partition, selector: {labelSelectors: {a: 'b,c'}}"), "a comma"),
        (manifest("action: partition, selector: {fieldSelectors: {x: y}}"), "fieldSelectors: "),
        (manifest("action: container-kill", "PodChaos"), "spec.containerNames: container-kill"),
    ],
)
def test_what_is_lacking_or_wrong_is_refused_by_name(given, message):
    with pytest.raises(Invalid, match=message):
        MESH.read(given)


def test_a_manifest_is_a_step_and_survives_being_written():
    given = manifest("action: delay, delay: {latency: 90ms}, duration: 10s", status={})
    fault = parse_step({"chaosMesh": given})
    assert describe(fault) == "NetworkChaos shop/trouble for 10s"
    assert parse_step(json.loads(json.dumps(write_step(fault)))) == fault
    assert make_fault("chaos-mesh", manifest=yaml.dump(given, sort_keys=False)) == fault
    inner = fault.manifest.fault
    assert from_json(PodFault, to_json(inner)) == inner


@pytest.mark.parametrize(
    ("kind", "spec", "more", "field"),
    [
        ("PodChaos", "action: pod-failure", "containerNames: [a]", "containerNames"),
        ("PodChaos", "action: pod-failure", "gracePeriod: 5", "gracePeriod"),
        ("DNSChaos", "action: error", "containerNames: [a]", "containerNames"),
        ("NetworkChaos", "action: partition", "delay: {latency: 1s}", "delay"),
        ("NetworkChaos", "action: partition", "duplicate: {duplicate: '5'}", "duplicate"),
        ("NetworkChaos", "action: partition", "target: null, duration: 0s", ""),
    ],
)
def test_what_chaos_mesh_ignores_is_accepted_with_a_remark(kind, spec, more, field):
    read = MESH.read(manifest(f"{spec}, {more}", kind)).manifest
    assert read.fault == fault_of(spec, kind)
    assert [each.split()[0] for each in read.remarks] == ([f"spec.{field}"] if field else [])


def test_text_may_have_empty_documents_but_only_one_manifest():
    text = yaml.dump(manifest("action: partition"))
    assert make_fault("chaos-mesh", manifest=f"---\n{text}---\n").manifest.key
    with pytest.raises(Invalid, match="has 2 manifests"):
        make_fault("chaos-mesh", manifest=f"{text}---\n{text}")
