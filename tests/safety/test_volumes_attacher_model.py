"""After any changes to pods and nodes, a volume is on the node that a simple model names."""

import random
from collections import Counter

import attrs
import pytest
import trio

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.api.kinds import NODES, PODS
from k8slite.controllers.storage.local_attacher import run_local_attacher
from k8slite.controllers.storage.volume_attachments import FORCE_SECONDS, OUT_OF_SERVICE
from k8slite.kubelet.volumes.attached import AttachedVolumes
from tests.safety.controllers import DELETING, with_metadata
from tests.safety.test_volumes import BOUND, VOLUMES, user, volume
from tests.safety.test_volumes_attacher import UNIQUE
from tests.safety.test_volumes_data import OURS


class Model:
    def __init__(self, api, rng):
        self.api, self.rng = api, rng
        self.pods = {}
        """The nodes of the pods that use the volume, the oldest first."""
        self.nodes = {}
        self.holder, self.abandoned = "", None
        self.created = 0
        self.seen = Counter()

    def change_a_pod(self):
        if self.pods and self.rng.random() < 0.55:
            key = f"n/{(name := self.rng.choice(list(self.pods)))}"
            ending = self.rng.choice(["deleted", "deleted", "Succeeded", "Failed", "terminating"])
            if ending == "terminating":  # its containers still run
                self.api.change(PODS, key, lambda pod: pod["metadata"].update(DELETING))
                return
            del self.pods[name]
            if ending == "deleted":
                self.api.remove(PODS, key)
            else:
                self.api.set_status(PODS, key, phase=ending)
            return
        self.created += 1
        name, node = f"p{999 - self.created}", self.rng.choice(["a", "b", "c", None])
        self.api.add(PODS, with_metadata(user(name, node=node), creationTimestamp=self.api.now()))
        if node:
            self.pods[name] = node

    def change_a_node(self, name):
        if name in self.nodes and self.rng.random() < 0.1:
            del self.nodes[name]
            self.api.remove(NODES, name)
            return
        ready = self.rng.choice(["True", "False", "Unknown"])
        in_use = self.rng.choice([UNIQUE] * 5 + [f"{UNIQUE}-2"])
        taint = self.rng.choice(["other"] * 5 + [OUT_OF_SERVICE])
        status = {"conditions": [{"type": "Ready", "status": ready}], "volumesInUse": [in_use]}
        fields = {"spec": {"taints": [{"key": taint}]}, "status": status}
        if name in self.nodes:
            self.api.change(NODES, name, lambda node: node.update(fields))
        else:
            self.api.add(NODES, {"metadata": {"name": name}, **fields})
        self.nodes[name] = (ready == "True", in_use == UNIQUE and taint == "other")

    def decide(self):
        now = trio.current_time()
        is_ready, may_write = self.nodes.get(self.holder, (False, False))
        if self.holder in self.pods.values():
            self.abandoned = None
            return
        if may_write:
            self.abandoned = self.abandoned or now
            if is_ready or now < self.abandoned + FORCE_SECONDS:
                self.seen["kept"] += bool(self.pods)
                return
        self.seen["forced" if may_write else "moved"] += bool(self.holder)
        self.holder, self.abandoned = next(iter(self.pods.values()), ""), None


@pytest.mark.parametrize("seed", range(3))
async def test_a_volume_moves_only_when_its_node_cannot_be_writing(api, seed, autojump_clock):
    rng = random.Random(seed)
    model = Model(api, rng)
    api.context = attrs.evolve(api.context, zonal_volumes=True)
    api.add(VOLUMES, volume(notes=OURS, claimRef=BOUND))
    for name in "abc":
        model.change_a_node(name)
    await api.start(run_local_attacher)
    for step in range(150):
        if rng.random() < 0.7:
            model.change_a_pod()
        else:
            model.change_a_node(rng.choice([model.holder or "a", *"abc"]))
        model.decide()
        await trio.sleep(rng.choice([7, 7, 250]))
        model.decide()
        holder = meta.annotations(api.read(VOLUMES, "pv")).get(ATTACHED_TO, "")
        assert holder == model.holder, step
    assert min(model.seen[word] for word in ("kept", "forced", "moved")) > 0, model.seen


async def test_a_kubelet_reports_each_held_volume_also_after_a_restart(tmp_path):
    rng, held = random.Random(0), {}
    volumes, reported = AttachedVolumes(tmp_path), set()

    def report():
        reported.clear()
        reported.update(volumes.in_use())

    for _ in range(150):
        volumes.subscribe(dict, report)
        pod, draw = rng.choice("pq"), rng.random()
        if draw < 0.5:
            names = set(rng.sample("abcdef", 2))
            await volumes.hold(pod, names)
            held[pod] = held.get(pod, set()) | names
        elif draw < 0.8:
            await volumes.release(pod)
            held.pop(pod, None)
        else:
            volumes = AttachedVolumes(tmp_path)
        assert volumes.in_use() == sorted(reported) == sorted(set().union(*held.values()))
