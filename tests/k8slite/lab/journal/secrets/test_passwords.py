"""Passwords are found wherever a scenario has them, and hiding them damages nothing."""

import base64
import io
import json
import random
import string
from urllib.parse import quote

import pytest

from k8slite.cli.main import main
from k8slite.experiments import run_scenario
from k8slite.lab import journal as j
from k8slite.lab.checkers import judge
from k8slite.lab.journal.sample import sample_records
from k8slite.lab.journal.secrets.hiding import Passwords


def b64(text):
    return base64.b64encode(text.encode()).decode()


def places(word):
    return [
        {"kind": "Secret", "stringData": {"anything": word}},
        {"kind": "Secret", "stringData": {"url": f"redis://:{word}@cache"}},
        {"kind": "Secret", "data": {"anything": b64(word)}},
        {"env": [{"name": "POSTGRES_PASSWORD", "value": word}]},
        {"env": {"REDISCLI_AUTH": word}},
        {"env": {"URL": f"postgresql://shop:{word}@host/shop"}},
        {"env": {"DSN": f"host=a password={word} user=b"}},
        {"args": ["--port", "6379", "--requirepass", word]},
        {"args": [f"--auth-token={word}"]},
        {"args": ["sh", "-c", f"PGPASSWORD='{word}' psql"]},
        {"run": f"login.sh --password {word} --verbose"},
        {"run": f"helm install x y --set auth.rootPassword={word},size=3"},
        {"run": f"kubectl create secret generic s \\\n  --from-literal=k={word}"},
        {"run": f"redis-cli -h x -a {word} ping"},
        {"run": f"mysql -uroot -p{word} shop"},
        {"run": f"curl -u admin:{word} -H 'Authorization: Bearer {word}' x"},
        {"run": f"psql -c \"ALTER ROLE a PASSWORD '{word}'\""},
        {"data": {"redis.conf": f"port 1\nmasterauth {word}\n"}},
        {"data": {"redis.conf": f"# requirepass {word} was the old one\n"}},
        {"data": {"config.json": json.dumps({"apiKey": word})}},
        {"data": {"config.yaml": f"superuser:\n  password: {word}\n"}},
    ]


@pytest.mark.parametrize("place", range(len(places(""))))
def test_a_password_is_found_in_each_place_and_hidden_there_and_in_logs(place):
    document = places("Xy7open-sesame")[place]
    passwords = Passwords(document)
    assert passwords.hide("denied: Xy7open-sesame, bye") == "denied: [hidden], bye"
    short = places("Q")[place]
    for shown in (passwords.hide_document(document), Passwords(short).hide_document(short)):
        assert "sesame" not in str(shown)
        assert "Q" not in str(shown).replace("Qb", "")
        assert "[hidden]" in str(shown) or b64("[hidden]") in str(shown)


def test_no_spelling_of_a_password_gets_through():
    rng = random.Random(1)
    for _ in range(200):
        core = "".join(rng.choices(string.ascii_letters, k=8))
        word = core + "".join(rng.choices("/+&'\"\\ é@%:1", k=rng.randrange(4))) + "z"
        hide = Passwords({"password": word}).hide
        for text in (word, json.dumps(word), repr(word.encode()), quote(word), f"x{core}..."):
            assert core not in hide(f"error: {text}")
        for before in ("", "a:", "ab:", "abc:"):
            encoded = b64(before + word)
            assert encoded[6:-2] not in hide(f"header {encoded}")


@pytest.mark.parametrize(
    "text",
    [
        "mkdir -p /data && psql -p 5432 --no-password shop",
        "--password-file /run/key PASSWORD=$FROM_SECRET ALLOW_EMPTY_PASSWORD=yes",
        "password authentication failed, bypass=3, http://host:80/a@b",
        "kubectl create configmap c --from-literal=size=3",
        "  # Replicas need masterauth for the first sync",
        "start  # exits if requirepass is missing",
    ],
)
def test_text_without_a_password_stays_as_it_is(text):
    assert Passwords(text).hide_document({"run": text}) == {"run": text}


@pytest.mark.parametrize("word", ["$uperS3cret", "/Zm9v+YmFy", "-dash-first", "two words"])
def test_a_password_may_look_almost_like_a_variable_a_path_or_a_flag(word):
    assert Passwords({"env": {"PGPASSWORD": word}}).hide(f"bad {word}!") == "bad [hidden]!"


def test_a_short_password_is_hidden_only_where_it_cannot_be_anything_else():
    names = {"metadata": {"name": "postgres"}}
    hide = Passwords(names, {"password": ["1", "db", "postgres", "s3cr"]}).hide
    assert hide("db-1 of postgres: 1 lost, s3crets") == "db-1 of postgres: 1 lost, s3crets"
    assert (
        hide("password=1 x://u:db@db bad s3cr")
        == "password=[hidden] x://u:[hidden]@db bad [hidden]"
    )


def test_no_password_changes_a_verdict_or_damages_a_journal():
    def judged(*words):
        writer = j.JournalWriter(file := io.BytesIO(), float)
        writer.passwords.learn({"password": words})
        for record in records:
            writer.write(record)
        journal = j.read_journal(file.getvalue().splitlines(keepends=True))
        return journal.holes, [(c.name, c.result, c.measurements) for c in judge(journal).checks]

    records = list(sample_records(rate=2))
    words = ("1", "ok", "put", "api", "raftkv-1", "leader", "kill", "recovery", "completed", '"')
    assert judged(*words) == judged()


SCENARIO = """\
apiVersion: k8slite.io/v1
kind: Scenario
spec:
  description: logs in with $(params.key)
  parameters: {key: none, dbPassword: first-default}
  cluster: {controlPlanes: 1, nodes: 0, fast: true}
  setup:
  - {apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {a: $(params.key)}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {b: $(params.dbPassword)}}
  steps: [{wait: 1s}]
  expect:
  - object: {ref: configmap/c, jsonPath: .data.b, equals: $(params.key), within: 1s}
"""


@pytest.mark.long
@pytest.mark.slow
def test_a_comparison_shows_no_password_in_any_file_name_or_line(tmp_path, capsys):
    (file := tmp_path / "s.yaml").write_text(SCENARIO)
    flags = ["--vary", "key=first-default,second-value", "--report", str(tmp_path / "out")]
    assert main(["chaos", "run", str(file), "--simulate", *flags]) == 1
    paths = list((tmp_path / "out").rglob("*"))
    texts = [*capsys.readouterr(), *map(str, paths), *(p.read_text() for p in paths if p.is_file())]
    assert not [text for text in texts if "first-default" in text or "second-value" in text]
    assert ("[hidden 1]" in texts[0], "1 of 2 configurations passed" in texts[0]) == (True, True)


@pytest.mark.long
@pytest.mark.slow
def test_a_password_that_is_a_word_of_expect_leaves_the_entry_readable():
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}}
    secret["stringData"] = {"a": "always", "b": "2s", "c": "1"}
    spec = {"cluster": {"controlPlanes": 1, "nodes": 0, "fast": True}, "setup": [secret]}
    spec |= {"steps": [{"wait": "1s"}], "expect": [{"writeGap": {"max": "2s", "window": "always"}}]}
    assert run_scenario(spec, simulate=True).verdict.check("writeGap").result == "pass"


def test_the_line_that_an_error_quotes_has_no_password(tmp_path, capsys):
    line = "  load: [{set: {client: {run: x, env: {PGPASSWORD: open-sesame}}, rat: 1}}]\n"
    (file := tmp_path / "s.yaml").write_text(SCENARIO + line)
    assert main(["chaos", "run", str(file), "--dry-run"]) == 2
    error = capsys.readouterr().err
    assert ("PGPASSWORD: [hidden]" in error, "sesame" in error) == (True, False)


def test_each_of_many_keys_is_hidden_as_soon_as_it_is_learned():
    passwords, rng = Passwords(), random.Random(0)
    for size in [1200] * 100 + [9000]:
        key = base64.encodebytes(rng.randbytes(size)).decode()
        passwords.learn({"kind": "Secret", "stringData": {"tls.key": key}})
        line = key.split()[3]
        assert passwords.hide(f"a {line} b {line[:30]}...") == "a [hidden] b [hidden]"
