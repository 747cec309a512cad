"""`-f`, scenarios and the test API read the same objects as kubectl."""

import json
import random
import subprocess
import threading
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest

from k8slite.grammar.documents import BadFile, parse_documents
from k8slite.lab.objects.manifests import read_manifests
from k8slite.lab.scenario.files import include_from
from k8slite.lab.scenario.format import dump
from k8slite.lab.scenario.manifests import objects_of
from k8slite.lab.suites.preflight.sources import Source, split_names
from tests.k8slite.lab.suites.preflight.samples import named

MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: m}\n"
LIST = "apiVersion: v1\nkind: List\nitems:"


def as_json(name, value="v", indent=None):
    return json.dumps(named("v1", "ConfigMap", name, data={"k": value}), indent=indent)


TEXTS = {
    "JSON stream": f"{as_json('a')}{as_json('b')}\n{as_json('c', indent=2)}\n",
    "JSON with tabs": as_json("a", indent="\t"),
    "JSON, then YAML": f"{as_json('a')}\n---\n{MAP}",
    "escaped emoji": as_json("a", "\U0001f600"),
    "null items": f"{MAP}---\n{LIST}\n",
    "typed list": "apiVersion: v1\nkind: ConfigMapList\nitems: [{metadata: {name: a}}]\n",
    "list": f"{LIST} [{as_json('a')}, {as_json('b')}]\n",
    "bare signs": f"{MAP}data:\n  a: =\n  b: <<\n",
    "redefined anchor": MAP + "data: {a: &x p, b: *x, c: &x q, d: *x}\n",
    "merge key": MAP + "data: {<<: {a: p, b: q}, b: r}\n",
    "repeated key": MAP + "data: {a: p, a: q}\n",
    "whole float": MAP.replace("name: m", "name: m, generation: 2.0"),
    "numbers and booleans": MAP + "data: {1e+02: a, 0o644: b, 08: c, y: d, e: !!binary aGk=}\n",
    "late merge key": MAP + "data: {a: p, <<: {a: q}}\n",
    "dates": MAP + "data: {a: 2024-01-01, b: 1:30, 80: http}\n",
    "empty documents": f"---\n# nothing\n--- # comment\n{MAP}...\n---\n",
    "Windows": "\ufeff" + MAP.replace("\n", "\r\n"),
}
TREE = ["d/a.json", "d/a/b.yml", "d/.c.yaml", "d/.made/e.yaml", "d/f.txt", "d/z.yaml"]
NAMES = ["d", "d/z.yaml,d/a.json", "d/*.yaml", "d/[^a].*", "d/?", "*/*/*", "d/f.txt"]


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_bytes(text.encode())
    return name


def summary(objects):
    return [(obj["kind"], obj["metadata"]["name"], obj.get("data")) for obj in objects]


def check_against_kubectl(value, recursive=False):
    command = ["kubectl", "label", "--local", "x=y", "-f", value, f"--recursive={recursive}"]
    printed = subprocess.check_output([*command, "-o", r'jsonpath={@}{"\n"}'])
    expected = summary(map(json.loads, printed.splitlines()))
    assert expected
    names = split_names([value])
    sources = [Source(name, is_recursive=recursive).read() for name in names]
    assert not [obstacle for source in sources for obstacle in source.obstacles]
    assert summary(m.written for source in sources for m in source.manifests) == expected
    paths = [f"{name}/**" if recursive else name for name in names]
    included = [objects for path in paths for objects in include_from(Path(), path, objects_of)]
    assert summary(obj for objects in included for obj in objects) == expected
    assert summary(read_manifests(paths)) == expected


@pytest.mark.tool("kubectl")
@pytest.mark.parametrize("form", TEXTS)
def test_a_file_has_the_objects_that_kubectl_reads(form):
    check_against_kubectl(write("app.yaml", TEXTS[form]))


@pytest.mark.tool("kubectl")
@pytest.mark.parametrize(
    ("name", "recursive"), [*((name, False) for name in NAMES), ("d", True), ("*", True)]
)
def test_a_name_selects_the_files_that_kubectl_reads(name, recursive):
    for number, path in enumerate(TREE):
        write(path, as_json(f"m{number}"))
    check_against_kubectl(name, recursive)


@pytest.mark.parametrize("name", ["a,b.yaml", "a[1].yaml"])
def test_an_existing_path_is_neither_a_list_nor_a_glob(name):
    (found,) = split_names([write(name, MAP)])
    assert len(Source(found).read().manifests) == 1


def test_files_that_kubectl_would_ignore_or_refuse_get_a_warning():
    write("d/app.YAML", MAP)
    write("d/.github/ci.yml", "jobs: {}")
    write("d/.helm/Chart.yaml", "name: app")
    write("d/.vscode/settings.json", "{ // comment")
    source = Source("d", is_recursive=True).read()
    assert (len(source.manifests), len(source.warnings), source.obstacles) == (1, 4, [])


def test_each_invalid_item_of_a_list_is_reported_with_its_line():
    text = f"{LIST}\n- {as_json('Upper')}\n- {as_json('a')}\n- 7\n"
    source = Source(write("a.yaml", text)).read()
    assert [obstacle.file for obstacle in source.obstacles] == ["a.yaml:4", "a.yaml:6"]


def test_a_saved_manifest_keeps_strings_that_look_like_other_values():
    obj = named("v1", "ConfigMap", "m", data={"y": "n", "08": "1e3"})
    assert read_manifests(write("a.yaml", dump(obj))) == [obj]


def test_a_syntax_error_in_a_json_stream_is_reported_with_its_line():
    with pytest.raises(BadFile, match="a:3: not valid JSON"):
        parse_documents('{"a": 1}\n{"a": 2}\n{"a" 3}\n', "a")


def test_random_json_streams_keep_their_data_and_lines():
    rng = random.Random(0)

    def value(depth):
        text = "".join(rng.choices('a"\\{}[],:\n\x7f\x85é\U0001f600', k=rng.randrange(6)))
        children = [value(depth - 1) for _ in range(rng.randrange(3))] if depth else []
        return rng.choice([text, None, True, -1e30, 7, children, {text: children}])

    for _ in range(200):
        objects = [{"first": value(3), "last": 0} for _ in range(3)]
        options = {"indent": rng.choice([None, 1, "\t"]), "ensure_ascii": rng.random() < 0.5}
        text = "\n".join(json.dumps(obj, **options) for obj in objects)
        documents = parse_documents(text, "a")
        assert [document.data for document in documents] == objects
        lines = [number for number, line in enumerate(text.split("\n"), 1) if "last" in line]
        assert [document.line_of(("last",)) for document in documents] == lines


def test_a_git_crypt_file_is_reported_as_encrypted():
    (obstacle,) = Source(write("secret.yaml", "\0GITCRYPT\0abc")).read().obstacles
    assert "git-crypt unlock" in obstacle.problem


def test_a_url_is_downloaded_and_its_errors_are_obstacles(monkeypatch):
    monkeypatch.setenv("K8SLITE_OFFLINE", "1")
    write("a.yaml", MAP)
    with HTTPServer(("127.0.0.1", 0), SimpleHTTPRequestHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            url = f"http://127.0.0.1:{server.server_port}"
            found, missing = (Source(f"{url}/{name}").read() for name in ("a.yaml", "b.yaml"))
        finally:
            server.shutdown()
    assert [manifest.obj["kind"] for manifest in found.manifests] == ["ConfigMap"]
    assert "404" in missing.obstacles[0].problem


def test_reading_a_large_file_shows_progress(tmp_path):
    manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\n"
    (tmp_path / "large.yaml").write_text(manifest % "large" + "#" * 1_200_000)
    (tmp_path / "small.yaml").write_text(manifest % "small")
    said = []
    source = Source(str(tmp_path), "default", report=said.append).read()
    assert len(source.manifests) == 2
    assert said == [f"read {tmp_path}/large.yaml (1.2 MB)"]
