"""A second client's objects and data survive random scenarios, and the runs' own objects do not.

Each situation is a generator. It prepares the cluster and yields the run's manifests. Then it
continues as the second client, while a command of the scenario is running.
"""

import contextlib
import json
import random
import shlex
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import attrs
import pytest

from k8slite.api import meta
from k8slite.api.kinds import by_name
from k8slite.api.status import ApiError
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.journal import Note
from k8slite.lab.suites.shared.contract import scenario_of
from k8slite.lab.worlds.processes.series import Series
from k8slite.testing import open_light, open_processes
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.tool("kubectl")]

STORAGE = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
KINDS = "cm secret svc ns crd pod rs deploy sts controllerrevisions endpointslices pvc pv"


def manifest(word, name, metadata=(), **fields):
    kind = by_name(word)
    metadata = {"name": name, **dict(metadata)}
    return {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata, **fields}


def claim(name, storage_class="delete", **spec):
    return manifest("pvc", name, spec={**STORAGE, "storageClassName": storage_class, **spec})


def pod_spec(*claims):
    return {
        "containers": [{"name": "c", "image": "busybox", "command": ["sleep", "999"]}],
        "terminationGracePeriodSeconds": 0,
        "volumes": [{"name": c, "persistentVolumeClaim": {"claimName": c}} for c in claims],
    }


def workload(word, name, **spec):
    template = {"metadata": {"labels": {"app": name}}, "spec": pod_spec()}
    spec |= {"selector": {"matchLabels": {"app": name}}, "template": template}
    return manifest(word, name, spec=spec)


def database(name, when_deleted):
    retention = {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": when_deleted}}
    return workload("sts", name, replicas=2, volumeClaimTemplates=[claim("data")], **retention)


def owned_by(owner):
    reference = {key: owner[key] for key in ("apiVersion", "kind")}
    return {"ownerReferences": [{**reference, "name": meta.name(owner), "uid": meta.uid(owner)}]}


class User:
    """The second client. It remembers everything that must survive."""

    def __init__(self, cluster, rng, is_single):
        self.is_single = is_single
        self.cluster = cluster
        self.rng = rng
        self.objects = []
        self.files = []
        self.needed = []
        """The run's objects that must be kept and listed."""

    def create(self, obj):
        self.objects += self.cluster.apply(obj)
        return self.objects[-1]

    def need(self, obj):
        self.objects.append(self.cluster.get(obj))
        self.needed.append(self.objects[-1])

    def write_to(self, claim):
        bound = self.cluster.wait_for(claim, fields={"status.phase": "Bound"})
        volume = self.cluster.get(f"pv/{bound['spec']['volumeName']}")
        self.objects.append(volume)
        self.files.append(Path(volume["spec"]["hostPath"]["path"], "rows"))
        self.files[-1].write_text("rows")
        return volume

    def released_volume(self, name):
        [first] = self.cluster.apply(claim(f"{name}-first", "retain"))
        volume = self.write_to(first)
        self.cluster.delete(first)
        return self.cluster.wait_for(volume, fields={"status.phase": "Released"})

    def losses(self):
        lost = [str(file) for file in self.files if not file.exists()]
        for obj in self.objects:
            alive = []
            with contextlib.suppress(LookupError, ApiError):  # its CRD may be gone
                alive = self.cluster.list(obj["kind"], namespace=None)
            if meta.uid(obj) not in [meta.uid(o) for o in alive if not meta.deleting(o)]:
                lost.append(f"{obj['kind']}/{meta.name(obj)}")
        return lost


def unrelated_claim(user, name):
    yield [database(name, user.rng.choice(["Delete", "Retain"]))]
    other = user.rng.choice([name, f"data-{name}-7"])
    user.write_to(user.create(claim(other, user.rng.choice(["delete", "retain"]))))


def adopted_claim(user, name):
    older = user.create(claim(f"data-{name}-0"))
    user.write_to(older)
    yield [database(name, "Delete")]
    user.cluster.wait_for(older, check=lambda obj: obj["metadata"].get("ownerReferences"))
    eventually(lambda: len(user.cluster.list("pvc")) == 2)


def adopted_pod(user, name):
    older = user.create(manifest("pod", name, {"labels": {"app": name}}, spec=pod_spec()))
    yield [workload("rs", name, replicas=2)]
    user.cluster.wait_for(older, check=lambda obj: obj["metadata"].get("ownerReferences"))


def chain_of_dependents(user, name):
    service = manifest("svc", name, spec={"selector": {"app": name}, "ports": [{"port": 80}]})
    yield [workload("deploy", name), service]
    word = user.rng.choice(["rs", "pod"])
    [owner] = eventually(lambda: user.cluster.list(word, selector=f"app={name}"))
    child = user.create(manifest("cm", name, owned_by(owner)))
    user.create(manifest("secret", name, owned_by(child)))


def shared_namespace(user, name):
    namespace = manifest("ns", name)
    yield [namespace, manifest("ns", f"{name}-idle"), manifest("cm", name, {"namespace": name})]
    user.create(manifest("secret", name, {"namespace": name}))
    user.need(namespace)


def shared_definition(user, name):
    schema = {"openAPIV3Schema": {"type": "object"}}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "toys", "kind": "Toy"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = manifest("crd", "toys.example.com", spec=spec)
    yield [definition]
    user.cluster.wait_for(definition, "Established")
    user.create({"apiVersion": "example.com/v1", "kind": "Toy", "metadata": {"name": name}})
    user.need(definition)


def existing_object(user, name):
    user.create(manifest("cm", name))
    yield [manifest("cm", name)]


def recreated_name(user, name):
    yield [manifest("cm", name)]
    user.cluster.delete(f"cm/{name}")
    user.create(manifest("cm", name))


def claim_on_older_volume(user, name):
    volume = user.released_volume(name)
    user.cluster.patch(volume, {"spec": {"claimRef": None}})
    ours = claim(name, "reserved", volumeName=meta.name(volume))
    user.cluster.wait_for(volume, fields={"status.phase": "Available"})
    spec = {"persistentVolumeReclaimPolicy": "Delete", "storageClassName": "reserved"}
    user.cluster.patch(volume, {"spec": spec})
    yield [ours]
    user.need(user.cluster.wait_for(ours, fields={"status.phase": "Bound"}))


def volume_on_older_data(user, name):
    old = user.released_volume(name)
    user.cluster.delete(user.objects.pop())
    user.cluster.wait_for(old, deleted=True)
    spec = old["spec"] | {"persistentVolumeReclaimPolicy": "Delete", "storageClassName": name}
    del spec["claimRef"]
    volume = manifest("pv", meta.name(old), {"annotations": meta.annotations(old)}, spec=spec)
    yield [volume, claim(name, name)]
    user.cluster.wait_for(volume, fields={"status.phase": "Bound"})


def borrowed_claim(user, name):
    yield [claim(name)]
    pod = user.create(manifest("pod", name, spec=pod_spec(name)))
    if user.rng.random() < 0.5:
        user.cluster.delete(user.objects.pop())
        user.cluster.wait_for(pod, deleted=True)
    user.write_to(claim(name))
    user.need(claim(name))


def retained_volume(user, name):
    yield [claim(name, "retain")]
    user.cluster.wait_for(claim(name), fields={"status.phase": "Bound"})
    if user.is_single:
        user.need(user.write_to(claim(name)))


SITUATIONS = [
    unrelated_claim, adopted_pod, chain_of_dependents, shared_namespace,
    shared_definition, existing_object, recreated_name, claim_on_older_volume,
    volume_on_older_data, borrowed_claim, retained_volume,
]  # fmt: skip


def everything(cluster):
    """Return all objects, except those that the cluster may still be creating for itself."""
    return {
        meta.uid(obj): obj
        for kind in KINDS.split()
        for obj in cluster.list(kind, namespace=None)
        if meta.name(obj) != "kube-root-ca.crt" and meta.namespace(obj) != "kube-system"
    }


def run_beside(user, situations, directory):
    """Run a scenario with the manifests of the situations, and return its notes."""
    applied = []
    by_command = [manifest("secret", "by-command")]
    for situation in situations:
        user.rng.choice([applied, by_command]).extend(next(situation))
    file = directory / "objects.json"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": by_command}))
    flag = user.rng.choice(["", "--server-side"])
    command = (
        f"cd {directory} && kubectl apply --validate=false {flag} -f {file} && touch began && "
        "until [ -e done ]; do sleep 0.05; done"
    )
    steps = [{"run": {"command": command, "timeout": "10m"}}]
    scenario = scenario_of("random", {"setup": applied, "steps": steps})
    experiment = plan(attrs.evolve(scenario, checks_cluster=False), name=user.cluster.name)
    is_main = threading.current_thread() is threading.main_thread()
    presses_ctrl_c = user.rng.random() < 0.3 and is_main

    def meanwhile():
        try:
            eventually((directory / "began").exists)
            for situation in situations:
                next(situation, None)
        except BaseException:
            (directory / "done").touch()
            raise
        if presses_ctrl_c:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        else:
            (directory / "done").touch()

    records = []
    with ThreadPoolExecutor() as pool, Series(is_single=user.is_single) as series:
        second_client = pool.submit(meanwhile)
        outcome = experiment.run(None, [records.append], series)
        second_client.result()
    assert outcome.is_interrupted == presses_ctrl_c
    return [record.text for record in records if isinstance(record, Note)]


def wait_for_garbage_collector(cluster):
    [owner] = cluster.apply(manifest("cm", "last-owner"))
    [dependent] = cluster.apply(manifest("cm", "last-dependent", owned_by(owner)))
    cluster.delete(owner)
    cluster.wait_for(dependent, deleted=True)


def check_random_run(cluster, seed, directory, pool=SITUATIONS):
    rng = random.Random(seed)
    user = User(cluster, rng, is_single=seed % 2 == 1)
    for policy in ("Delete", "Retain"):
        fields = {"provisioner": "k8slite.io/local", "reclaimPolicy": policy}
        user.create(manifest("sc", policy.lower(), **fields))
    initial = everything(cluster)
    order = rng.sample(pool, len(pool) if seed < 2 else rng.randint(3, 9))
    situations = [start(user, start.__name__.replace("_", "-")) for start in order]

    notes = run_beside(user, situations, directory)

    wait_for_garbage_collector(cluster)
    assert user.losses() == []
    expected = {*initial, *map(meta.uid, user.objects)}
    assert [obj for uid, obj in everything(cluster).items() if uid not in expected] == [], notes
    commands = [note.partition("To inspect: ")[2] for note in notes]
    for obj in user.needed:
        assert any(f"/{meta.name(obj)} " in command for command in commands), notes
    if any(commands):
        command = shlex.split(rng.choice(list(filter(None, commands))))
        subprocess.run(command, check=True)


@pytest.mark.parametrize(
    "seed",
    [
        0,
        pytest.param(1, marks=pytest.mark.long),
        *(pytest.param(seed, marks=pytest.mark.campaign) for seed in range(2, 20)),
    ],
)
def test_cleanup_deletes_the_runs_objects_and_spares_a_second_clients(seed, tmp_path):
    with open_light() as cluster:
        check_random_run(cluster, seed, tmp_path)


@pytest.mark.long
def test_a_claim_that_the_runs_stateful_set_adopted_survives_its_deletion(tmp_path):
    with open_light() as cluster:
        check_random_run(cluster, 0, tmp_path, [adopted_claim])


UPSTREAM = pytest.param(True, marks=[pytest.mark.root, pytest.mark.tool("kube-apiserver")])


@pytest.mark.machine
@pytest.mark.campaign
@pytest.mark.parametrize("upstream", [False, UPSTREAM])
@pytest.mark.parametrize("seed", [0, 1])
def test_cleanup_spares_a_second_client_of_a_real_cluster(seed, upstream, tmp_path, monkeypatch):
    if seed:  # as with `k8slite up`, kube-apiserver must then restart to begin auditing
        monkeypatch.setattr("k8slite.lab.worlds.fixtures.options.AUDIT_POLICY", "")
    with open_processes(control_planes=1, nodes=1, upstream=upstream, fast=not upstream) as cluster:
        check_random_run(cluster, seed, tmp_path)
