"""Saved files have no value of a Secret, and keep their code and references."""

import base64
import gzip
import html
import io
import json
import random
import string
import zipfile
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote

import pytest
import yaml

from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.journal.secrets.passwords import LAST_APPLIED
from k8slite.lab.kits.leader.suite.suite import LeaderSuite
from k8slite.lab.kits.service.suite.suite import Suite
from k8slite.lab.scenario.passwords import saved_text
from k8slite.lab.scenario.steps import Wait
from k8slite.lab.suites.shared.contract import SuiteTest, scenario_of
from k8slite.lab.suites.shared.output import save_tests
from k8slite.lab.tools.dashboard import routes
from k8slite.lab.tools.search.private_files import Collector
from k8slite.lab.tools.search.run import identity_of
from k8slite.lab.worlds.light.world import _hide_values
from tests.k8slite.lab.suites.preflight.samples import SERVICE, deployment, named, reading

VALUE = "Xy7open-sesame"


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def zipped(text):
    with zipfile.ZipFile(file := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("original", text)
    return file.getvalue()


def secret(**values):
    return named("v1", "Secret", "db", data={key: b64(value) for key, value in values.items()})


def config(key, text):
    return named("v1", "ConfigMap", data={key: text})


def annotated(obj, annotations):
    return {**obj, "metadata": {**obj["metadata"], "annotations": annotations}}


def saved(*objects):
    document = {"apiVersion": "v1", "kind": "List", "items": list(objects)}
    return yaml.safe_load(saved_text(document, Passwords(), "a.yaml")[0])["items"]


ENCODINGS = {
    "plain": str,
    "base64": b64,
    "basic auth": lambda text: b64(f"user:{text}"),
    "base64 twice": lambda text: b64(b64(text)),
    "wrapped": lambda text: base64.encodebytes(f"{text:>62}".encode()).decode().strip(),
    "URL-safe": lambda text: base64.urlsafe_b64encode(text.encode()).decode().rstrip("="),
    "hex": lambda text: text.encode().hex(),
    "gzip": lambda text: b64(gzip.compress(json.dumps({"a": b64(text)}).encode())).rstrip("="),
    "zip": lambda text: b64(zipped(text)),
    "URL": quote,
    "XML": html.escape,
    "Go's JSON": lambda text: json.dumps(text)[1:-1].replace("&", r"\u0026"),
    "JSON twice": lambda text: json.dumps(json.dumps(text)[1:-1])[1:-1],
}


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_secret_value_is_hidden_in_other_objects_in_any_encoding(encoding):
    rng = random.Random(0)
    for _ in range(20):
        letters = rng.choices(string.ascii_letters, k=rng.randrange(6, 20))
        value = "".join([*letters, *rng.choices('/+&"?~é@', k=rng.randrange(4)), "7z"])
        text = f"before {ENCODINGS[encoding](value)} after"
        _, hidden = saved(secret(any=value), annotated(config("a", text), {"b": text}))
        expected = "before [hidden] after"
        assert hidden == annotated(config("a", expected), {"b": expected})


@pytest.mark.parametrize("key", [LAST_APPLIED, "example.com/original"])
@pytest.mark.parametrize("encode", [str, lambda text: b64(gzip.compress(text.encode()))])
def test_an_annotation_with_a_former_copy_of_its_secret_is_dropped(key, encode):
    copy = encode(json.dumps(secret(pin="12")))
    original = annotated(secret(pin="34", empty=""), {key: copy, "team": "shop"})
    expected = annotated(secret(pin="[hidden]", empty=""), {"team": "shop"})
    assert saved(original) == [expected]
    assert Passwords(original).hide_document(original) == expected
    _hide_values(original)
    assert original["metadata"]["annotations"][key].startswith("sha256:")


def test_a_former_password_in_the_annotation_of_a_workload_is_hidden():
    former = deployment(container={"env": [{"name": "DB_PASSWORD", "value": VALUE}]})
    assert VALUE not in str(saved(annotated(deployment(), {LAST_APPLIED: json.dumps(former)})))


def test_binary_data_stays_valid_base64():
    binary = named("v1", "ConfigMap", binaryData={"a": b64(f"key {VALUE}"), "b": b64("harmless")})
    _, hidden = saved(secret(any=VALUE), binary)
    assert hidden["binaryData"] == {"a": b64("[hidden]"), "b": b64("harmless")}


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("any", 'token = request.headers.get("X-Token")'),
        ("any", 'password = os.environ["DB_PASSWORD"]'),
        ("any", "secret = load_secret()"),
        ("any", "const token = process.env.TOKEN;"),
        ("a.py", "def login(given, token: str, password=None):\n  connect(password=given)"),
        ("a.py", "if token == expected or not token: return"),
        ("a.py", "token = sign(user)\nself.token = token\npassword = (\n  a)"),
        ("a.py", 'url = f"redis://u:{word}@h"\nheaders = {"Authorization": f"Bearer {token}"}'),
        ("a.py", 'dsn = "password=" + word + " host=db"\nh = {"Authorization": "Bearer " + t}'),
        ("a.py", 'print("invalid token: please log in", "token=%s" % t)  # a Bearer token'),
        ("a.js", "const token = await fetch(url, {credentials: 'include'})"),
        ("a.go", 'token := r.Header.Get("X")\nc := Config{Password: opts.Word}'),
        ("script", "import os\ndef f(user, word):\n  token = sign(user)\n  password = word"),
        ("a.lua", "local token = ngx.var.http_token"),
        ("a.sh", 'read word; PASSWORD="$word" TOKEN=$1 SECRET=`cat /a` PW=$(cat /b) run'),
        ("a.tmpl", 'password: "{{ .Word }}"\ntoken: <%= ENV["T"] %>'),
        ("values.yaml", "existingSecret: db-login\ntlsSecret: web\nexistingSecretKey: word"),
        ("values.yaml", "secret: db\nadminSecret: admin-credentials"),
        ("existingSecret", "db-login"),
        ("a.sh", "serve --tls-secret=shop/web --image-pull-secret registry"),
    ],
)
def test_code_and_references_stay_intact(key, text):
    objects = [deployment(container=reading("a")), config(key, text)]
    assert saved(*objects) == Passwords(objects).hide_document(objects) == objects


@pytest.mark.parametrize("value", ["hunter2", "swordfish", "Pa55.w0rd", "a(b)c1", VALUE])
@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("a.ini", "password = VALUE"),
        ("a.yaml", "clientSecret: VALUE"),
        ("a.py", 'password = "VALUE"'),
        ("a.py", 'password: str = "VALUE"'),
        ("a.py", 'secret = b"VALUE"'),
        ("a.py", 'token = login(password="VALUE")'),
        ("a.py", 'word = os.getenv("DB_PASSWORD", "VALUE")'),
        ("a.py", 'connect("host=db password=VALUE")'),
        ("a.py", 'CONFIG = """\npassword = VALUE\n"""'),
        ("a.php", "['password' => 'VALUE']"),
        ("a.sh", "PGPASSWORD=VALUE python - <<END\nimport os\nEND"),
        ("a.sh", "kubectl apply -f - <<END\nkind: Secret\nstringData:\n  a: VALUE\ntype: a\nEND"),
        ("a.sh", """echo '{"kind": "Secret", "stringData": {"a": "VALUE"}}' | kubectl apply"""),
    ],
)
def test_a_literal_password_is_hidden_and_nothing_around_it(key, text, value):
    hidden = saved(config(key, text.replace("VALUE", value)))
    assert hidden == [config(key, text.replace("VALUE", "[hidden]"))]


@pytest.mark.parametrize("word", ["password", "admin", "true"])
def test_a_secret_value_that_is_an_ordinary_word_breaks_no_key_path_or_variable(word):
    pods = deployment(container={**reading(word), "args": [f"--{word}-file=/etc/{word}"]})
    objects = [pods, config("a.py", f"{word} = read()\nprint({word})")]
    assert saved(secret(any=word), *objects)[1:] == objects


def test_doubts_are_reported_with_the_file_and_line():
    text = "host = pg.example.com\ntoken = derive(seed)\nlogin swordfish\n"
    items = [secret(host="pg.example.com", any="swordfish"), config("a", text)]
    text, messages = saved_text({"items": items}, Passwords(), "a.yaml")
    numbers = [int(line.split(":")[2]) for line in messages if line.startswith("warning: a.yaml:")]
    lines = [text.split("\n")[number - 1].strip() for number in numbers]
    assert lines == ["token = [hidden]", "host = pg.example.com"]
    assert "swordfish" not in text


@pytest.mark.parametrize(
    ("suite", "flags"),
    [
        (Suite, {"service": "default/web", "load": {}}),
        (LeaderSuite, {"lease": "default/web", "options": SimpleNamespace(work="")}),
    ],
)
def test_a_suite_hides_the_secret_of_one_file_in_all_others(suite, flags, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("secret.yaml").write_text(yaml.dump(secret(any=VALUE)))
    piped = yaml.dump_all([SERVICE, deployment(container={"args": [VALUE]})])
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(piped.encode())))
    suite = suite(kinds=[], files=["secret.yaml", "-"], commands=[f"./login {VALUE}"], **flags)
    save_tests(suite.clusters, [SuiteTest("crash", "crash")], Path("saved"))
    texts = [path.read_text() for path in Path("saved").rglob("*.yaml")]
    assert [(VALUE in text, "[hidden]" in text) for text in texts] == [(False, True)] * 2


async def test_the_dashboard_saves_no_secret_value(monkeypatch):
    monkeypatch.setattr(routes, "steps_of", lambda *_: (Wait(1),))
    template = scenario_of("a", {"setup": [secret(any=VALUE)]})
    unused = dict.fromkeys(("token", "cluster", "named", "feed"))
    nemesis = SimpleNamespace(recorded={})
    answer = await routes.Routes(template=template, nemesis=nemesis, now=float, **unused)._scenario(
        {}
    )
    assert yaml.safe_load(answer.body)["spec"]["setup"] == [secret(any="[hidden]")]


def test_the_pod_logs_of_a_search_have_no_secret_value(tmp_path, monkeypatch):
    monkeypatch.setattr("k8slite.lab.tools.search.private_files.copies_of", lambda _: tmp_path)
    log = tmp_path / "logs/default_web_1/c/0"
    log.parent.mkdir(parents=True)
    log.write_bytes(b"2026-01-01T00:00:00.000000000Z stdout F \xff denied %b\n" % VALUE.encode())
    collector = Collector(None, SimpleNamespace(faults=()))
    collector._write_logs("default/web", tmp_path, Passwords(secret(any=VALUE)))
    assert (tmp_path / "default_web_c.log").read_bytes().endswith(b"\xff denied [hidden]\n")


def test_a_search_keeps_the_identity_that_release_1_5_gave_it():
    setup = [secret(any="admin"), config("a.py", 'token = headers.get("X")  # /admin')]
    scenario = scenario_of("a", {"setup": setup, "cluster": {"fast": True}})
    assert identity_of(scenario) == "1656ab3729e0e18f"


@pytest.mark.parametrize(
    ("value", "copy"),
    [
        ("swordfish", b64("admin:swordfish")),
        ("STRIPE=live_4eC39HqLyjWD\nMODE=a\n", "live_4eC39HqLyjWD"),
        ("first line\nsecond line\n", "first line\n  second line"),
    ],
)
def test_a_partial_or_reformatted_copy_is_hidden(value, copy):
    assert saved(secret(any=value), config("a", copy))[1] == config("a", "[hidden]")


@pytest.mark.parametrize("value", ["!envy5", "self.destruct9", "$ecret_99", '"{abc123}"'])
def test_a_password_that_resembles_code_is_hidden(value):
    assert "[hidden]" in saved(config("a.conf", f"password: {value}"))[0]["data"]["a.conf"]
