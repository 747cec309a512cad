"""apply, wait_for and the other methods for objects."""

import asyncio
import codecs
import textwrap

import pytest

from k8slite.lab.objects.manifests import read_manifests
from k8slite.lab.objects.states import Expectation
from k8slite.testing import ApiError, CommandError, WaitFailed
from tests.k8slite.testing.manifests import WIDGETS, deployment, obj, pod

MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {city: Zürich}\n"


@pytest.mark.long
@pytest.mark.slow
def test_objects_are_applied_changed_and_deleted(k8slite, tmp_path):
    (tmp_path / "1-crd.yaml").write_text(textwrap.dedent(WIDGETS))
    widget = "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: w}\nspec: {a: 1, b: 2}\n"
    (tmp_path / "2-objects.yml").write_text(f"{widget}---\n{MAP}")
    assert [each["kind"] for each in k8slite.apply(tmp_path)][1:] == ["Widget", "ConfigMap"]
    k8slite.apply(widget.replace(", b: 2", ""))
    assert k8slite.get("wi/w")["spec"] == {"a": 1}
    k8slite.patch("widgets.example.com/w", {"status": {"size": 3}}, subresource="status")
    read = k8slite.wait_for("Widget/w", check=lambda w: w["status"]["size"] == 3)
    assert k8slite.apply({**read, "spec": {"a": 5}})[0]["spec"] == {"a": 5}
    generated = {"apiVersion": "v1", "kind": "Secret", "metadata": {"generateName": "s-"}}
    k8slite.apply([generated, generated], namespace="kube-public")
    assert len(k8slite.list("secrets", namespace=None)) == 2
    k8slite.delete(tmp_path / "2-objects.yml", "secret/missing")
    assert k8slite.wait_for("cm/a", deleted=True) == {}
    assert k8slite.list("widgets") == []


@pytest.mark.slow
def test_failures_say_what_is_wrong(k8slite):
    with pytest.raises(ApiError, match="replica"):
        k8slite.apply({**deployment("web", 1), "spec": {"replica": 1}})
    with pytest.raises(LookupError, match="apply its CustomResourceDefinition first"):
        k8slite.apply(obj("Widget", "w", "example.com/v1"))
    with pytest.raises(CommandError, match='pods "nope" not found'):
        k8slite.kubectl("get", "pod", "nope")
    with pytest.raises(ValueError, match="no objects to apply"):
        k8slite.apply("# nothing\n")
    with pytest.raises(ValueError, match="pod/NAME"):
        k8slite.wait_for("pods")
    huge = pod("huge")
    huge["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "1000"}}
    huge["metadata"]["finalizers"] = ["example.com/hold"]
    k8slite.apply(huge)
    k8slite.wait_for(huge, "PodScheduled=False")
    with pytest.raises(WaitFailed, match=r"pod/huge: PodScheduled is False .*Insufficient cpu"):
        k8slite.wait_for(huge, "PodScheduled", timeout=0)
    with pytest.raises(WaitFailed, match=r"2 pods: there are 1 \(huge\)"):
        k8slite.wait_for_all("pods", count=2, timeout=0)
    k8slite.delete(huge)
    with pytest.raises(WaitFailed, match=r"example\.com/hold"):
        k8slite.wait_for(huge, deleted=True, timeout=0)
    with pytest.raises(RuntimeError, match="fake nodes"), k8slite.port_forward("pod/huge", 80):
        pass


@pytest.mark.slow
def test_asyncio_can_wait_even_for_a_kind_that_comes_later(k8slite):
    async def main():
        waiting = asyncio.create_task(k8slite.aio.wait_for("widget/w"))
        await asyncio.sleep(0.05)
        await k8slite.aio.apply(WIDGETS, obj("Widget", "w", "example.com/v1", size=2))
        return await waiting

    assert asyncio.run(main())["size"] == 2


@pytest.mark.slow
async def test_waiting_works_with_trio(k8slite):
    assert (await k8slite.aio.wait_for("node/node-1", "Ready"))["kind"] == "Node"


@pytest.mark.parametrize(
    "data",
    [
        codecs.BOM_UTF8 + MAP.replace("\n", "\r\n").encode(),
        MAP.encode("utf-16"),
        f"---\n# nothing\n---\n{MAP}---\n".encode(),
        f"kind: List\nitems:\n-\n{textwrap.indent(MAP, '  ')}".encode(),
    ],
)
def test_files_are_read_as_people_save_them(data, tmp_path):
    (tmp_path / "a.yaml").write_bytes(data)
    assert read_manifests(str(tmp_path / "a.yaml")) == read_manifests(MAP)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (f"{MAP}---\nkind: Pod\n", "a.yaml, document 2: apiVersion is missing"),
        ("apiVersion: v1\nkind: Pod\n", "metadata.name is missing"),
        ("- a\n", "expected a mapping"),
        ("a: [\n", "a.yaml:1: "),
    ],
)
def test_a_mistake_in_a_manifest_is_located(text, words, tmp_path):
    (tmp_path / "a.yaml").write_text(text)
    with pytest.raises(ValueError, match=words):
        read_manifests(tmp_path)


def test_a_condition_about_an_older_generation_does_not_count():
    status = {"conditions": [{"type": "Ready", "status": "True", "observedGeneration": 1}]}
    assert Expectation("ready").problem({"metadata": {"generation": 1}, "status": status}) == ""
    problem = Expectation("Ready").problem({"metadata": {"generation": 2}, "status": status})
    assert problem == "Ready is about generation 1, and the object has 2"


def test_paths_of_fields_may_have_keys_with_dots():
    found = {"metadata": {"labels": {"a": "x", "a.io/b": "y"}}, "spec": {"list": [{"n": 0}]}}
    fields = {"metadata.labels.a.io/b": "y", ".spec.list[0].n": 0}
    assert Expectation(fields=fields).problem(found) == ""
    assert (
        Expectation(fields={"spec.list[1]": 0}).problem(found) == "spec.list[1] is missing, not 0"
    )
