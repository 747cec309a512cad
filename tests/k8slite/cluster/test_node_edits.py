"""Edits of a description: a node is known by its name, wherever it is listed."""

import json
import random
from pathlib import Path

import attrs
import pytest
import trio

from k8slite.cluster.changes import steps
from k8slite.cluster.changes.configuring import with_changeable, with_ports_of
from k8slite.cluster.changes.runner import Runner
from k8slite.cluster.changes.view import Node, View
from k8slite.cluster.forwarding.publishing import published
from k8slite.cluster.nodes.machines import node_names
from k8slite.cluster.options.description import NODES, document_of
from k8slite.cluster.options.settling import settled, with_numbered_nodes
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec, components
from k8slite.cluster.state.layout import Layout
from tests.k8slite.cluster.real import cluster

TWINS = Path(__file__).parent / "data" / "format-2-twins.json"
"""What format 2 stored when `[{name: web}]` had become `[{name: db}, {name: web}]`."""


def spec_of(nodes, before=None, **fields):
    read = NODES.read(nodes)
    listed, count = ((), read) if isinstance(read, int) else (read, len(read))
    spec = ClusterSpec(nodes=count, node_settings=listed, **fields)
    return settled(with_numbered_nodes(spec, before), before)


def named(text):
    return [{} if name == "_" else {"name": name} for name in text.split()]


def numbers(spec):
    return dict(zip(node_names(spec), spec.node_numbers, strict=True))


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("web", "db web", {"web": 1, "db": 2}),
        ("a b c", "c a", {"a": 1, "c": 3}),
        ("a b c", "a x c", {"a": 1, "x": 2, "c": 3}),
        ("_ _", "db _ _", {"node-1": 1, "node-2": 2, "db": 3}),
        ("a _", "_", {"node-2": 2}),
        ("a _", "_ _", {"node-2": 2, "node-3": 3}),
        ("_ _ _", "_ node-3", {"node-1": 1, "node-3": 3}),
        ("a b", 3, {"a": 1, "b": 2, "node-3": 3}),
    ],
)
def test_nodes_keep_their_numbers(old, new, expected):
    wanted = new if isinstance(new, int) else named(new)
    assert numbers(spec_of(wanted, spec_of(named(old)))) == expected


@pytest.mark.parametrize("new", ["a a", "b node-2", "node-2 _", "node-101", "kubelet-1"])
def test_a_name_that_is_ambiguous_or_impossible_is_refused(new):
    with pytest.raises(InvalidSpec, match=r"^--nodes: "):
        spec_of(named(new), spec_of(named("a b")))


def test_a_chosen_port_stays_beside_a_fixed_one_and_with_its_node():
    ports, web = "18060:30080,0:30080", {"name": "web", "publish": ["18061:81", "0:81"]}
    first = spec_of([web], publish=ports)
    assert len({port.host for port in published(first)}) == 4
    assert spec_of([web], first, publish=ports) == first
    assert published(spec_of([{"name": "db"}, web], first, publish=ports)) == published(first)
    assert published(spec_of([], first, publish="0:30080")) == published(first)[1:2]


class Stopped(Exception):
    pass


class Model:
    """A cluster that stores its spec as JSON, and stops after a given number of actions."""

    def __init__(self, spec):
        self.draining, self.removed, self.actions_left = set(), set(), -1
        self.nodes = set()
        self.save(spec)

    def save(self, spec):
        self.spec = ClusterSpec.from_json(json.loads(json.dumps(spec.to_json())))
        assert self.spec == spec, "the spec needed a repair"
        kubelets = [each.node for each in components(spec) if each.role == "kubelet"]
        assert len(set(kubelets)) == spec.nodes
        settled(spec)
        self.nodes |= set(kubelets)

    def act(self):
        self.actions_left -= 1
        if self.actions_left == -1:
            raise Stopped

    async def observe(self, *, nodes):
        return View(
            control_planes=self.spec.control_planes,
            node_count=self.spec.nodes,
            processes=(),
            nodes={name: Node(name=name, draining=name in self.draining) for name in self.nodes},
            own_names=tuple(each.name for each in self.spec.node_settings),
            vacant=self.spec.vacant,
        )

    async def carry_out(self, step):
        self.act()
        before = set(node_names(self.spec))
        match step:
            case steps.Resize():
                self.save(attrs.evolve(self.spec, nodes=step.nodes))
            case steps.SetNodes():
                self.save(self.spec.with_nodes(step.numbers))
            case steps.Cordon():
                self.draining |= set(step.nodes)
                self.removed |= set(step.nodes)
            case steps.Uncordon():
                self.draining -= set(step.nodes)
            case steps.DeleteNodes():
                self.nodes -= set(step.nodes)
                self.draining -= set(step.nodes)
        assert before - set(node_names(self.spec)) <= self.draining, "stopped without a drain"

    async def configure(self, old, new):
        self.act()
        self.save(with_changeable(self.spec, new))
        # The cloud deletes the Nodes of machines that are gone.
        self.nodes &= set(node_names(self.spec))
        self.draining &= self.nodes


def edit(nodes, rng, serial):
    """Insert, remove, move, rename or change entries. Each has a label and a port of its own."""
    for each in range(serial, serial + rng.randint(1, 3)):
        own = {"labels": {"id": str(each)}, "publish": [f"{10000 + each}:80"]}
        name = rng.choice([{}, {"name": f"n{each}"}, {"name": f"n{each}"}])
        action = rng.choice(["insert", "insert", "remove", "move", "rename", "change"])
        if action == "insert" or not nodes:
            nodes.insert(rng.randint(0, len(nodes)), own | name)
            continue
        node = nodes.pop(index := rng.randrange(len(nodes)))
        if action == "move":
            nodes.insert(rng.randint(0, len(nodes)), node)
        elif action == "rename":
            nodes.insert(index, {key: node[key] for key in own} | name)
        elif action == "change":
            nodes.insert(index, node | own)


async def apply(model, nodes, rng):
    """Give the list to `up` until that has finished, with stops of the cluster in between."""
    is_stopped = rng.random() < 0.5
    while True:
        wanted = spec_of(nodes, model.spec)
        if is_stopped:
            model.save(with_ports_of(model.spec, wanted))
        model.actions_left = rng.choice([-1, 0, 1, 2, 3, 4])
        try:
            await Runner(model, 60, lambda _: None).follow(model.spec, wanted, model.configure)
            return
        except Stopped:
            is_stopped = True


@pytest.mark.mostly_long(3)
@pytest.mark.sampled(15)
@pytest.mark.parametrize("seed", range(60))
def test_seeded_edits_with_stops_between_and_within_them(seed):
    rng, nodes, model = random.Random(seed), [], Model(spec_of(0))
    for serial in range(0, 24, 3):
        before = numbers(model.spec)
        edit(nodes, rng, serial)
        model.removed.clear()
        trio.run(apply, model, nodes, rng)
        spec, after = model.spec, numbers(model.spec)
        names = {node["name"] for node in nodes if "name" in node}
        unnamed = [name for name in after if name.startswith("node-")]
        assert set(after) == names | set(unnamed) == model.nodes
        # The nodes that are still listed were not touched, and the unnamed keep their order.
        kept = (names & set(before)) | set([n for n in before if "-" in n][: len(unnamed)])
        assert not kept & model.removed
        assert {name: after[name] for name in kept} == {name: before[name] for name in kept}
        for node in nodes:
            own = spec.settings_of(after[node.get("name") or unnamed.pop(0)])
            assert (dict(own.labels), [own.publish]) == (node["labels"], node["publish"])
        assert not unnamed
        assert published(spec_of(nodes, spec)) == published(spec)
        described = document_of(spec)["spec"]["nodes"]
        assert numbers(spec_of(described, spec)) == after
        assert set(node_names(spec_of(described))) == set(after)


def test_two_nodes_with_one_name_are_read_as_one(tmp_path):
    layout = Layout(tmp_path)
    layout.config.write_bytes(TWINS.read_bytes())
    spec, _ = layout.read()
    assert numbers(spec) == {"web": 1}
    assert dict(spec.settings_of(1).labels) == {"tier": "web"}


@pytest.mark.machine
@pytest.mark.long
@pytest.mark.campaign
def test_a_cluster_with_twins_starts_and_follows_edits(tmp_path):
    file = tmp_path / "cluster.json"

    def up(names):
        spec = {"controlPlanes": 1, "nodes": named(names)}
        file.write_text(
            json.dumps({"apiVersion": "k8slite.io/v1", "kind": "Cluster", "spec": spec})
        )
        made.must("up", "--detach", "--config", str(file))
        found = {n["metadata"]["name"]: n for n in made.get("/api/v1/nodes")["items"]}
        assert sorted(path.name for path in made.layout.nodes.iterdir()) == sorted(found)
        assert made.status()["health"] == "healthy"
        return {name: (n["metadata"]["uid"], n["spec"]["podCIDR"]) for name, n in found.items()}

    with cluster(tmp_path / "home", "edited") as made:
        first = up("web")
        made.must("stop")
        stored, twins = (json.loads(path.read_text()) for path in (made.layout.config, TWINS))
        stored["spec"] |= {key: twins["spec"][key] for key in ("nodes", "node_settings")}
        made.layout.config.write_text(json.dumps(stored))
        made.must("start")
        second = up("db _ web")
        assert (set(second), second["web"]) == ({"db", "node-3", "web"}, first["web"])
        assert up("_ db") == {name: second[name] for name in ("db", "node-3")}
        made.must("stop")
        third = up("_ cache db")
        assert third == {"cache": third["cache"], "db": second["db"], "node-3": second["node-3"]}
        assert len({cidr for _, cidr in third.values()}) == 3
