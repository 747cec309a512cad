"""--load-image and --jobs."""

import json
import os
import signal
import subprocess
from functools import partial
from pathlib import Path

import pytest
import yaml

from k8slite.api.kinds import PODS
from k8slite.cli import chaos_suites
from k8slite.cli.main import main
from k8slite.cluster.host import user_namespace
from k8slite.cluster.state.layout import find
from k8slite.kubelet.images.export import write_archive
from k8slite.kubelet.images.store import ImageStore
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.images import ImageArchive, image_names_in, open_shared_images
from k8slite.lab.suites.shared.output import save_tests
from k8slite.lab.worlds.simulation.world import ClusterConfig, SimWorld, run_cluster
from raftkv.base.python import module_command
from tests.k8slite.kubelet.archives import docker_archive, member, tar
from tests.k8slite.lab.kits.service.suite.test_simulated import manifests

BILLING = str(Path(__file__).parents[5] / "examples/leader/billing.yaml")


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    (home := tmp_path / "home").mkdir()
    monkeypatch.setenv("K8SLITE_HOME", str(home))
    monkeypatch.chdir(tmp_path)
    docker_archive(tmp_path / "my app.tar", [tar(member("hello", b"world"))], "app:1")
    return home


def suite_of(monkeypatch, *flags):
    suites = []
    monkeypatch.setattr(chaos_suites, "run_suite", lambda suite: suites.append(suite) or 0)
    assert main(["chaos", "leader", "-f", BILLING, *flags]) == 0
    return suites[0]


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        (["-f", BILLING, "--load-image", "billing:1"], "pipe `docker save IMAGE`"),
        (["-f", BILLING, "--load-image", "A B=my app.tar"], "--load-image A B=my app.tar:"),
        (
            ["-f", BILLING, "--runtime=fake", "--load-image", BILLING],
            "neither a directory nor a tar file",
        ),
        (["-f", BILLING, "--load-image", os.devnull, "--save", "out"], "cannot read a pipe"),
        (["--name", "a", "--load-image", "my app.tar"], "--load-image is for a temporary"),
        (["--name", "a", "--jobs", "2"], "--jobs must be 1 with --name"),
    ],
)
def test_a_mistake_is_refused_and_leaves_nothing(flags, words, home, capsys):
    assert main(["chaos", "leader", *flags]) == 2
    assert words in capsys.readouterr().err
    assert not list(home.glob("chaos-*"))


@pytest.mark.parametrize("flag", ["--setup", "--work"])
def test_commands_keep_a_suite_on_one_cluster_unless_jobs_is_given(flag, monkeypatch):
    assert flag in suite_of(monkeypatch, flag, "true").clusters.why_only_one
    assert not suite_of(monkeypatch, flag, "true", "--jobs", "1").clusters.why_only_one


def test_a_saved_scenario_loads_the_image(monkeypatch):
    suite = suite_of(monkeypatch, "--load-image", "billing:1=my app.tar")
    save_tests(suite.clusters, [SuiteTest("crash", "crash")], Path("out"))
    entry = yaml.safe_load(Path("out/crash.yaml").read_text())["spec"]["setup"][0]
    assert "cd .. && k8slite image load './my app.tar' --as billing:1" in entry["run"]["command"]


def test_clusters_get_an_image_without_reading_its_archive_again():
    with open_shared_images(uses_user_namespace=False) as images:
        images.load(ImageArchive.parse("my app.tar"))
        Path("my app.tar").unlink()
        images.copy_to(find("a"))
        assert list(images.warnings(["app:1"])) == []
        assert "no pod in the manifests uses" in next(images.warnings(["app:2"]))
        assert not list(images.warnings(["app:2"], named=["app:1"]))
    store = ImageStore(find("a").images)
    assert store.is_whole(store.resolve("app:1"))


@pytest.mark.parametrize(
    ("spec", "is_used"),
    [
        ({"server": [{"imageName": "app:1"}]}, True),
        ({"image": {"repository": "app", "tag": 1}}, True),
        ({"image": "app:2", "size": 3}, False),
    ],
)
def test_an_image_that_a_custom_resource_names_is_not_called_unused(spec, is_used):
    with open_shared_images(uses_user_namespace=False) as images:
        images.load(ImageArchive.parse("my app.tar"))
        assert bool(list(images.warnings(set(image_names_in(spec))))) != is_used


DATABASE = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Database, plural: databases}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
{apiVersion: example.com/v1, kind: Database, metadata: {name: db}}
"""


def test_an_operator_may_get_its_default_image_from_a_config_map(monkeypatch):
    config = '{apiVersion: v1, kind: ConfigMap, metadata: {name: images}, data: {DB: "app:1"}}'
    Path("db.yaml").write_text(f"{config}\n---{DATABASE}")
    suite = suite_of(monkeypatch, "-f", "db.yaml")
    assert "app:1" in suite.clusters.deployment.operator_images


@pytest.mark.parametrize(("image", "is_used"), [("app:1", True), ("app:2", False)])
def test_an_image_that_no_manifest_names_is_judged_by_the_operators_pods(
    image, is_used, monkeypatch
):
    Path("db.yaml").write_text(DATABASE)
    clusters = suite_of(monkeypatch, "-f", "db.yaml", "--load-image", "my app.tar").clusters

    async def create_pod_and(work, cluster):
        world = SimWorld(cluster)
        async with world.open_api() as client:
            spec = {"containers": [{"name": "db", "image": image}]}
            await client.create(
                PODS, {"metadata": {"name": "db", "namespace": "default"}, "spec": spec}
            )
        return await work(world)

    def in_simulation(layout, work):
        config = ClusterConfig.like_up(control_planes=1, nodes=0)
        return run_cluster(0, partial(create_pod_and, work), config).result

    monkeypatch.setattr(clusters, "in_world", in_simulation)
    with open_shared_images(uses_user_namespace=False) as images:
        images.load(ImageArchive.parse("my app.tar"))
        clusters.check_operator_images(None, images)
    assert len(clusters.warnings) == (0 if is_used else 1)


def test_the_files_are_unpacked_for_a_rootless_cluster_too(home):
    if user_namespace.is_needed() and user_namespace.probe_containers(home):
        pytest.skip("needs user namespaces")
    with open_shared_images(uses_user_namespace=True) as images:
        images.load(ImageArchive.parse("my app.tar"))
        images.copy_to(find("a"))
    (layer,) = ImageStore(find("a").images).resolve("app:1").layers
    assert (layer / "hello").read_text() == "world"


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.parametrize("is_interrupted", [False, pytest.param(True, marks=pytest.mark.campaign)])
def test_each_test_gets_a_cluster_with_the_piped_image_and_none_stays(is_interrupted, home):
    write_archive(ImageStore("store").resolve("busybox"), ["mine:1"], Path("mine.tar"))
    service, web = manifests(replicas=1)
    web["spec"]["template"]["spec"]["containers"][0] |= {
        "image": "mine:1",
        "command": ["sh", "-c", "trap exit TERM; httpd -f -h /etc & wait"],
        "lifecycle": {},
    }
    Path("web.yaml").write_text(yaml.dump_all([service, web]))
    flags = ["web", "-f", "web.yaml", "--load-image", "-", "--path", "/hostname", "--nodes", "1"]
    flags += ["--only", "crash,rollout", "--jobs", "2", "--verbose", "-o", "json"]
    command = module_command("k8slite.cli.main", "chaos", "service", *flags)
    clusters = set()
    with (
        open("mine.tar", "rb") as image,
        open("result.json", "w") as result,
        subprocess.Popen(command, stdin=image, stdout=result, stderr=subprocess.PIPE) as suite,
    ):
        for line in suite.stderr:
            if b"on cluster " in line:
                clusters.add(line.split(b"on cluster ")[1].split()[0])
                if is_interrupted and len(clusters) == 2:
                    suite.send_signal(signal.SIGINT)
    rows = json.loads(Path("result.json").read_text())["tests"]
    assert suite.returncode == (130 if is_interrupted else 1), rows
    assert len(clusters) == 2 + sum(row["repeated"] for row in rows)
    assert not list(home.glob("chaos-*"))


@pytest.mark.parametrize("is_offline", [False, True])
def test_a_dry_run_reports_a_digest_that_no_loaded_image_has(monkeypatch, capsys, is_offline):
    def dry_run(image):
        code = main(["chaos", "leader", "-f", "app.yaml", "--dry-run", "--load-image", image])
        return code, "".join(capsys.readouterr())

    monkeypatch.setenv("K8SLITE_OFFLINE", str(int(is_offline)))
    pinned = f"app:1@sha256:{7:064}"
    spec = {"containers": [{"name": "app", "image": pinned}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"}, "spec": spec}
    Path("app.yaml").write_text(yaml.safe_dump(pod))
    code, output = dry_run("my app.tar")
    assert code == (2 if is_offline else 0)
    assert f"pins the digest of {pinned}" in output
    assert f"--load-image {pinned}=PATH" in output
    code, output = dry_run(f"{pinned}=my app.tar")
    assert (code, "digest" in output) == (0, False)
