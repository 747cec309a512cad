"""Text that leaves `reading_secrets` has no value of any Secret, and keeps ordinary settings."""

import base64
import contextlib
import io
from types import SimpleNamespace

import pytest
import trio

from k8slite.api.kinds import CONFIG_MAPS, PODS, SECRETS
from k8slite.client.errors import ClientError
from k8slite.grammar.fields import Invalid
from k8slite.lab import journal as j
from k8slite.lab.base.commands import CommandResult
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.runner.secrets import reading_secrets
from k8slite.lab.runner.steps import run_steps
from k8slite.lab.scenario.steps import Run, Wait
from k8slite.lab.workloads import NotReady
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.world import MemoryHost

VALUE = "Zq81mXo47PwLc3Tb"


def secret(type_="Opaque", **values):
    data = {key: base64.b64encode(value.encode()).decode() for key, value in values.items()}
    metadata = {"name": "s", "namespace": "k8s-shop"}
    return {"kind": "Secret", "metadata": metadata, "type": type_, "data": data}


class SilentWatches(FakeApi):
    """An API server whose watches lag behind for ever."""

    @contextlib.asynccontextmanager
    async def watch(self, *arguments, **options):
        await trio.sleep_forever()
        yield


def reading(api, journal=None):
    world = SimpleNamespace(kind="processes", host=MemoryHost(0))
    world.open_api = lambda: contextlib.nullcontext(api)
    return reading_secrets(world, journal or j.JournalWriter(None, float))


@pytest.mark.parametrize("type_", ["Opaque", "kubernetes.io/service-account-token", "a.b/own"])
async def test_secrets_of_every_type_are_known_before_the_block(type_, autojump_clock):
    api, journal = FakeApi(), j.JournalWriter(None, float)
    api.add(SECRETS, secret(type_, token=VALUE, namespace="k8s-shop"))
    async with reading(api, journal):
        assert journal.passwords.hide(f"{VALUE} in k8s-shop") == "[hidden] in k8s-shop"


@pytest.mark.parametrize("error", [NotReady, Invalid, RuntimeError])
async def test_an_error_hides_a_secret_that_the_watch_has_not_delivered(error, autojump_clock):
    api = SilentWatches()

    async def fail():
        async with reading(api):
            api.add(SECRETS, secret(url=f"pg://u:{VALUE}@db"))
            raise error(f"denied: {VALUE}")

    with pytest.raises(error, match=r"^denied: \[hidden\]$"):
        await fail()


@pytest.mark.parametrize("background", [False, True])
async def test_a_failed_step_hides_the_secret_that_it_has_just_created(background, autojump_clock):
    async def run_command(*arguments):
        api.add(SECRETS, secret(a=VALUE))
        return CommandResult(1, f"denied: {VALUE}")

    api, journal, shown = SilentWatches(), j.JournalWriter(None, float), []
    journal.listeners.append(shown.append)
    world = SimpleNamespace(run_command=run_command, host=MemoryHost(0))
    nemesis = SimpleNamespace(wait_for_timed=trio.lowlevel.checkpoint, active={})
    steps = [Run("login", background=background), Wait(60.0)]
    async with reading(api, journal):
        await run_steps(steps, world, journal, nemesis, None, ".")
    errors = [record.error for record in shown if type(record) is j.Step]
    assert errors == ["exit code 1: denied: [hidden]"]


async def test_a_deleted_secret_stays_hidden(autojump_clock):
    api, journal = FakeApi(), j.JournalWriter(None, float)
    async with reading(api, journal):
        await trio.sleep(1)
        api.add(SECRETS, secret(a=VALUE))
        api.remove(SECRETS, "k8s-shop/s")
        await trio.sleep(1)
    assert journal.passwords.hide(VALUE) == "[hidden]"


@pytest.mark.parametrize("hangs", [False, True])
async def test_an_api_that_is_down_does_not_stop_the_block(hangs, autojump_clock):
    class Down(FakeApi):
        async def list(self, *arguments, **options):
            await trio.sleep(float("inf") if hangs else 0)
            raise ClientError("refused")

    with trio.fail_after(60):
        async with reading(Down()):
            pass


def test_a_journal_hides_a_value_that_was_printed_before_it_was_known():
    journal = j.JournalWriter(file := io.BytesIO(), float)
    journal.write(j.Run(name="a", scenario={"run": f"login {VALUE}"}))
    journal.write(j.LogLine(1.0, "command", f"generated {VALUE}"))
    journal.passwords.learn(secret(a=VALUE))
    journal.write(j.Note(2.0, "stored"))
    journal.write(j.End(3.0))
    journal.hide_again()
    read = j.read_journal(io.BytesIO(file.getvalue()))
    assert VALUE.encode() not in file.getvalue()
    assert [line.text for line in read.of(j.LogLine)] == ["generated [hidden]"]
    assert (read.of(j.Note)[0].text, read.end.t, list(read.holes)) == ("stored", 3.0, [])


@pytest.mark.parametrize(
    ("key", "value"),
    [
        *[("port", "6379"), ("REDIS_PORT", "6379\n"), ("maxConnections", "1000")],
        *[("host", "pg16-rw.shop.svc"), ("addr", "cache:6379"), ("sslmode", "disable")],
        *[("username", "admin"), ("PGUSER", "shop"), ("usage-bootstrap-signing", "true")],
    ],
)
def test_a_setting_in_a_secret_stays_readable(key, value):
    passwords = Passwords(secret(**{key: value, "password": VALUE}))
    assert passwords.hide(f"got {value} and {VALUE}") == f"got {value} and [hidden]"


@pytest.mark.parametrize(
    ("key", "value"),
    [
        *[("password", "6379"), ("pin", "4821"), ("anything", "482913"), ("anything", "hunter2")],
        *[("superuser", "hunter2"), ("password-db", "hunter2"), ("username", VALUE)],
        *[("mariadb", "correct-horse-battery"), ("replication-user", "Sunflower7")],
        *[("username", "sunflower"), ("host", "correct-horse"), ("namespace", "correct-horse")],
    ],
)
def test_a_credential_that_looks_like_a_setting_is_hidden(key, value):
    assert Passwords(secret(**{key: value})).hide(f"got {value}") == "got [hidden]"


def test_a_setting_that_is_also_a_password_is_hidden():
    assert Passwords(secret(username="guest", password="guest")).hide("a guest") == "a [hidden]"


def test_a_value_that_was_cut_off_within_a_text_is_hidden():
    hide = Passwords(secret(a=VALUE)).hide
    assert hide(f"is {VALUE[:12]}... instead of 1") == "is [hidden] instead of 1"


def test_digests_keep_different_values_apart():
    digest = Passwords(secret(a=VALUE, b=VALUE[::-1])).digest_data
    first, same, other = digest([f"pw {VALUE}", f"pw {VALUE}", f"pw {VALUE[::-1]}"])
    assert first == same != other
    assert first.startswith("pw sha256:")


def pod(name="web", **container):
    spec = {"containers": [{"name": "c", "image": "busybox", **container}]}
    return {"kind": "Pod", "metadata": {"name": name, "namespace": "n"}, "spec": spec}


def config_map(**data):
    return {"kind": "ConfigMap", "metadata": {"name": "c", "namespace": "n"}, "data": data}


REFERENCE = {"name": "DB_PASS", "valueFrom": {"configMapKeyRef": {"name": "c", "key": "a"}}}
SOURCES = {
    "variable": [pod(env=[{"name": "DB_PASSWORD", "value": "Tulip-42"}])],
    "flag": [pod(args=["--masterauth", "Tulip-42"])],
    "probe": [pod(livenessProbe={"exec": {"command": ["redis-cli", "-a", "Tulip-42", "ping"]}})],
    "URL": [config_map(url="mysql://shop:Tulip-42@db")],
    "long file": [config_map(conf="size 1\n" * 50_000 + "requirepass Tulip-42")],
    "entry before its pod": [config_map(a="Tulip-42"), pod(env=[REFERENCE])],
    "entry after its pod": [pod(env=[REFERENCE]), config_map(a="Tulip-42")],
}


@pytest.mark.parametrize("api_type", [FakeApi, SilentWatches])
@pytest.mark.parametrize("source", SOURCES)
async def test_the_passwords_of_pods_and_config_maps_are_learned(source, api_type, autojump_clock):
    api, journal = api_type(), j.JournalWriter(None, float)
    async with reading(api, journal):
        for obj in SOURCES[source]:
            assert journal.passwords.hide("bad Tulip-42") == "bad Tulip-42"
            api.add(PODS if obj["kind"] == "Pod" else CONFIG_MAPS, obj)
            await trio.sleep(1)
    assert journal.passwords.hide("bad Tulip-42") == "bad [hidden]"


async def test_a_secret_value_that_the_cluster_uses_as_a_name_stays_readable(autojump_clock):
    api, journal = FakeApi(), j.JournalWriter(None, float)
    api.add(SECRETS, secret(a="tulips-rw", b="gardener", c="sunflower"))
    api.add(PODS, pod("tulips-rw-0", env=[{"name": "PGUSER", "value": "gardener"}]))
    async with reading(api, journal):
        hidden = journal.passwords.hide("tulips-rw-0 refused gardener with sunflower")
    assert hidden == "tulips-rw-0 refused gardener with [hidden]"


@pytest.mark.parametrize("field", ["initContainers", "containers", "ephemeralContainers"])
@pytest.mark.parametrize("part", ["command", "lifecycle", "readinessProbe", "startupProbe"])
async def test_every_command_of_every_container_is_searched(field, part, autojump_clock):
    words = ["login", "--password", "Tulip-42"]
    action = {"exec": {"command": words}}
    container = {part: {"command": words, "lifecycle": {"preStop": action}}.get(part, action)}
    api, journal = FakeApi(), j.JournalWriter(None, float)
    api.add(PODS, pod() | {"spec": {field: [container]}})
    async with reading(api, journal):
        assert journal.passwords.hide("bad Tulip-42") == "bad [hidden]"
