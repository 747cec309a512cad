"""Runs and searches with `--name` keep what the user may need, as real API servers report it."""

import contextlib
import json

import attrs
import pytest
import trio

from k8slite.api import meta
from k8slite.cli.main import main
from k8slite.cluster.state import creation_log
from k8slite.cluster.state.layout import find
from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.objects.client import ObjectClient
from k8slite.lab.suites.shared.contract import scenario_of
from k8slite.lab.tools.search.run import plan_search
from k8slite.lab.world import open_own_api
from k8slite.lab.worlds.processes.series import Series
from k8slite.lab.worlds.processes.tracking import TrackedRun
from k8slite.lab.worlds.processes.world import open_process_world
from k8slite.testing import open_light, open_processes
from tests.k8slite.lab.experiments.test_users_cluster import (
    UPSTREAM,
    claim,
    manifest,
    pod_spec,
    workload,
)

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def light():
    with open_light() as cluster:
        yield cluster


def tracked(cluster, notes, is_last=True):
    run = TrackedRun(find(cluster.name), notes.append, is_last=is_last)
    run.begin()
    return contextlib.closing(run)


def apply_as(run, cluster, *objects, is_own=False):
    async def apply(world):
        async with open_own_api(world, 1) if is_own else world.open_api(1) as client:
            await ObjectClient(client).apply(objects)

    with run.acting(), open_process_world(find(cluster.name)) as world:
        trio.run(apply, world)


def names(cluster, word):
    return {meta.name(obj) for obj in cluster.list(word)}


@pytest.mark.long
def test_a_run_spares_the_objects_of_a_concurrent_run(light):
    with tracked(light, []) as first, tracked(light, []) as second:
        apply_as(first, light, manifest("secret", "first"))
        apply_as(second, light, manifest("secret", "second"))
        assert first.clean() == ""
        assert names(light, "secret") & {"first", "second"} == {"second"}


@pytest.mark.long
def test_a_single_run_keeps_a_volume_with_the_retain_policy(light):
    light.apply(manifest("sc", "retain", provisioner="k8slite.io/local", reclaimPolicy="Retain"))
    with tracked(light, notes := []) as run:
        apply_as(run, light, claim("retained", "retain"))
        bound = light.wait_for(claim("retained"), fields={"status.phase": "Bound"})
        assert run.clean() == ""
    assert bound["spec"]["volumeName"] in names(light, "pv")
    assert "the reclaim policy is Retain" in notes[0]


@pytest.mark.parametrize("is_own", [False, True])
def test_only_changes_that_k8slite_did_not_make_itself_stop_the_cleanup(light, is_own):
    name = f"changed-{int(is_own)}"
    light.apply(manifest("cm", name))
    with tracked(light, []) as run:
        apply_as(run, light, manifest("secret", name))
        apply_as(run, light, manifest("cm", name, data={"a": "b"}), is_own=is_own)
        assert run.clean() == ""
    assert (name in names(light, "secret")) == (not is_own)


def test_a_log_with_a_gap_makes_any_change_count(light):
    light.apply(manifest("cm", "unseen"))
    with tracked(light, notes := []) as run:
        apply_as(run, light, manifest("secret", "unseen"))
        for log in creation_log.directory_of(find(light.name)).iterdir():
            log.unlink()  # as a server does that cannot append
        apply_as(run, light, manifest("cm", "unseen", data={"a": "b"}))
        assert run.clean() == ""
    assert "may have changed or deleted configmap/unseen" in notes[0]


def write_scenario(directory, **spec):
    file = directory / "s.json"
    file.write_text(json.dumps({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}))
    return str(file)


COMMANDS = {
    "kubectl get cm mine && kubectl label secret new a=b && kubectl delete cm no --ignore-not-found"
    " && kubectl delete cm mine --dry-run=server && (kubectl create cm mine || true)": False,
    "kubectl label cm mine a=b --as admin --as-group system:masters": True,
    "kubectl scale deploy mine --replicas 1 && kubectl scale deploy mine --replicas 0": True,
    "kubectl create cm mine --dry-run=client -o json | kubectl replace -f -": True,
    "kubectl delete cm mine": True,
}


@pytest.mark.machine
@pytest.mark.campaign
@pytest.mark.tool("kubectl")
@pytest.mark.parametrize("upstream", [False, UPSTREAM])
def test_commands_that_change_the_users_objects_stop_the_cleanup(upstream, tmp_path, capfd):
    with open_processes(control_planes=1, nodes=1, upstream=upstream, fast=not upstream) as cluster:
        cluster.apply([manifest("cm", "mine"), workload("deploy", "mine", replicas=0)])
        for command, is_kept in COMMANDS.items():
            steps = [{"run": command}]
            file = write_scenario(tmp_path, setup=[manifest("secret", "new")], steps=steps)
            main(["chaos", "run", file, "--name", cluster.name, "--report", str(tmp_path / "out")])
            said = "".join(capfd.readouterr())
            assert names(cluster, "secret") == ({"new"} if is_kept else set()), said
            active = [meta.name(ns) for ns in cluster.list("ns") if not meta.deleting(ns)]
            assert not any(name.startswith("k8slite-load") for name in active)
            if is_kept:
                assert "kubectl delete" not in said.partition("note: kept")[2]
                cluster.delete("secret/new")


@pytest.mark.long
def test_a_repeat_says_that_it_does_not_start_clean(light):
    light.apply(manifest("cm", "repeated"))
    changed = manifest("cm", "repeated", data={"a": "b"})
    scenario = scenario_of("repeated", {"setup": [changed, manifest("secret", "repeated")]})
    experiment = plan(attrs.evolve(scenario, checks_cluster=False), name=light.name)
    notes = []
    with Series(tell=notes.append) as series:
        for _ in range(3):
            experiment.run(None, [], series)
    unclean = "does not start clean. In run 1, the run changed or deleted configmap/repeated"
    assert sum(unclean in note for note in notes) == 2
    assert "repeated" in names(light, "secret")


@pytest.mark.long
def test_a_built_in_task_on_the_users_workload_does_not_stop_the_cleanup(light):
    light.wait_for(light.apply(workload("deploy", "web"))[0], "Available")
    spec = {
        "setup": [manifest("secret", "maintained")],
        "apps": [{"name": "web", "pods": "default/app=web"}],
        "steps": [{"maintenance": "rolling-restart"}],
        "backgroundLoad": False,
    }
    plan(scenario_of("maintained", spec), name=light.name).run()
    assert light.get("deploy/web")["metadata"]["generation"] == 2
    assert "maintained" not in names(light, "secret")


@pytest.mark.machine
@pytest.mark.long
def test_a_search_destroys_older_data_only_with_the_flag(tmp_path):
    with open_processes(control_planes=1, nodes=1, fast=True) as cluster:
        apps = [{"name": "db", "pods": "default/app=db"}]
        file = write_scenario(tmp_path, apps=apps)
        options = {"name": cluster.name, "report": tmp_path / "out", "faults": ["lose-disk"]}
        cluster.apply(claim("rows", "standard"))
        search = plan_search(file, **options)  # as yet no pod of the application uses the claim

        spec = pod_spec("rows")
        spec["containers"][0]["volumeMounts"] = [{"name": "rows", "mountPath": "/rows"}]
        pod = manifest("pod", "db", {"labels": {"app": "db"}}, spec=spec)
        cluster.wait_for(cluster.apply(pod)[0], "Ready")
        refusal = "lose-disk would destroy .* claim default/rows. Pass --allow-data-loss"
        steps = scenario_of("a", {"apps": apps, "steps": [{"lose-disk": "app:db"}]}).steps
        scenario = attrs.evolve(search.experiment.scenario, steps=steps)
        with pytest.raises(Invalid, match=refusal):
            attrs.evolve(search.experiment, scenario=scenario).run()
        with pytest.raises(Invalid, match=refusal):
            plan_search(file, **options)
        plan_search(file, **options | {"faults": ["fair"]})
        allowed = plan_search(file, **options, allow_data_loss=True)
        assert allowed.experiment.scenario.protected_uids is None
        assert "lose-disk would destroy" in allowed.warning

        cached = workload("deploy", "cached")
        spec = cached["spec"]["template"]["spec"]
        spec["volumes"] = [{"name": "cache", "emptyDir": {}}]
        spec["containers"][0]["volumeMounts"] = [{"name": "cache", "mountPath": "/cache"}]
        cluster.wait_for(cluster.apply(cached)[0], "Available")
        file = write_scenario(tmp_path, apps=[{"name": "a", "pods": "default/app=cached"}])
        options["faults"] = ["fair"]
        plan_search(file, **options)
        [directory] = find(cluster.name).nodes.glob("*/pods/*/volumes/*empty-dir/cache")
        (directory / "file").touch()
        with pytest.raises(Invalid, match=r"evict and reschedule would destroy .* emptyDir cache"):
            plan_search(file, **options)
