"""The discovery of a broker's members and login, and the tests that are planned for it."""

import base64

import attrs
import pytest

from k8slite.cli.chaos_database import _built_in_variable
from k8slite.cli.command import main
from k8slite.grammar.fields import Invalid
from k8slite.lab.engines import ENGINES
from k8slite.lab.kits.database.suite import discovery
from k8slite.lab.kits.database.suite.logins import Login, logins_for
from k8slite.lab.kits.database.suite.scenarios import Options, plan_tests
from tests.k8slite.lab.kits.database.suite.test_discovery import database_of, names, route, server

RELEASE = {"app.kubernetes.io/instance": "shop"}
NATS = ENGINES["nats"]


def peer(name, role="peer", port=4222, lineage="shop", **status):
    return server(name, role, "nats", port, lineage=lineage, **status)


PEERS = [peer(f"mq-{n}") for n in range(3)]


def test_workloads_are_one_broker_only_if_they_name_the_same_cluster():
    members = [peer("more-0"), *PEERS]
    assert names(discovery.choose_members(members, "")) == names(members)
    with pytest.raises(Invalid, match="several databases"):
        discovery.choose_members([*PEERS, peer("more-0", lineage="other")], "")


def test_the_listener_that_takes_the_login_and_has_a_service_is_chosen():
    listeners = [peer("mq-0", "denied", 1), peer("mq-0", port=2), peer("mq-0", port=3)]
    routes = [route("mq", "mq-0", port=1), route("mq", "mq-0", port=3)]
    assert [member.port for member in discovery.choose_members(listeners, "", routes)] == [3]


@pytest.mark.parametrize(
    ("status", "problem"),
    [({"replicates": False}, "has not joined"), ({"lineage": "own"}, "different clusters")],
)
def test_no_test_begins_before_the_members_are_one_cluster(status, problem):
    assert not database_of(PEERS).unsettled
    assert problem in database_of([*PEERS[:2], peer("mq-2", **status)]).unsettled


@pytest.mark.parametrize("kind", ["node", "partition", "freeze"])
def test_a_fault_hits_the_leader_of_the_stream_for_longer_than_the_detection_takes(kind):
    broker = database_of(PEERS, assumed=NATS.assumed(7))
    options = Options(env={"CLIENT_STORAGE": "memory"})
    (test,) = plan_tests(broker, options, [kind], nodes=3, runtime="containers")
    assert test.spec["apps"][0]["leader"] == {"client": True}
    assert test.spec["steps"][2] == {"wait": f"{NATS.detection_seconds({}):g}s"}
    env = test.spec["load"][0]["database"]["client"]["env"]
    assert (env["CLIENT_REPLICAS"], env["CLIENT_STORAGE"]) == ("5", "memory")
    assert "CLIENT_REPLICAS=5" in broker.facts()["assumed"]
    assert "primary" not in broker.facts()


def test_a_setting_may_have_its_usual_name_but_an_unknown_one_is_refused(capsys):
    found = map(_built_in_variable, ["flush.messages", "no_proxy", "PGSSLMODE"])
    assert list(found) == ["CLIENT_FLUSH_MESSAGES", "no_proxy", "PGSSLMODE"]
    assert main(["chaos", "database", "--name", "absent", "--client-env", "num_replicas=1"]) == 2
    assert "num_replicas" in capsys.readouterr().err


def secret(name, labels, **data):
    encoded = {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}
    return {"kind": "Secret", "metadata": {"name": name, "labels": labels}, "data": encoded}


def logins_with(config, *objects, args=()):
    env = [{"name": "WORD", "valueFrom": {"secretKeyRef": {"name": "own", "key": "k"}}}]
    spec = {
        "containers": [{"name": "nats", "env": env, "args": list(args)}],
        "volumes": [{"name": "config", "configMap": {"name": "config"}}],
    }
    objects = [
        {"kind": "ConfigMap", "metadata": {"name": "config"}, "data": {"nats.conf": config}},
        secret("own", {}, k="from the variable"),
        *objects,
    ]
    found = logins_for({"metadata": {"labels": RELEASE}, "spec": spec}, "nats", objects, Login())
    return [attrs.astuple(login)[:2] for login in found[1:]]


@pytest.mark.parametrize(
    ("config", "login"),
    [
        ('{"authorization": {"token": $WORD}}', ("", "from the variable")),
        ("authorization {\n  user: app\n  password: 'a b'\n}", ("app", "a b")),
        ("authorization { user = app, pass = s3 }", ("app", "s3")),
        (
            'users: [{password: $WORD, permissions: {publish: {allow: ">"}}, username: "app"}]',
            ("app", "from the variable"),
        ),
    ],
)
def test_a_login_is_read_from_the_configuration(config, login):
    assert logins_with(config)[0] == login


def test_a_login_is_read_from_the_flags():
    assert logins_with("", args=["--user", "app", "--pass=$(WORD)"])[0] == (
        "app",
        "from the variable",
    )


def test_the_password_behind_a_hash_is_sought_only_in_the_secrets_of_the_same_release():
    config = '{"users": [{"user": "app", "password": "$2a$11$hash"}]}'
    others = [secret("a", RELEASE, password="plain"), secret("b", {}, password="a stranger's")]
    found = logins_with(config, *others)
    assert found[0] == ("app", "plain")
    assert not {"a stranger's", "$2a$11$hash"} & {password for _, password in found}
