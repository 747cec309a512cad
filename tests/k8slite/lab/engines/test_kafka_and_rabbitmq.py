"""Kafka and RabbitMQ are recognized, and their logins found, as charts and operators run them."""

import base64
import struct

import pytest

from k8slite.lab.engines import ENGINES
from k8slite.lab.kits.database.runs import durability_of
from k8slite.lab.kits.database.suite import discovery
from k8slite.lab.kits.database.suite.logins import Login, certificates_for, logins_for
from tests.k8slite.lab.kits.database.suite.test_discovery import names, server

KAFKA = ENGINES["kafka"]
DEFAULTS = {
    "acks": "all",
    "replicas": "3",
    "min.insync.replicas": "1",
    "flush.messages": "never",
    "unclean.leader.election.enable": "false",
}
CLUSTER = {"strimzi.io/cluster": "shop"}


def secret(name, data, labels=None):
    encoded = {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}
    return {"kind": "Secret", "metadata": {"name": name, "labels": labels or {}}, "data": encoded}


def pod(env=None, script="", labels=None):
    variables = [{"name": name, "value": value} for name, value in (env or {}).items()]
    volumes = [{"projected": {"sources": [{"secret": {"name": "mounted"}}]}}]
    spec = {"containers": [{"env": variables, "args": [script]}], "volumes": volumes}
    return {"metadata": {"labels": labels or {}}, "spec": spec}


def api_versions(*keys):
    def ask(request):
        body = request[8:12] + struct.pack(">hi", 0, len(keys))
        body += b"".join(struct.pack(">hhh", key, 0, 12) for key in keys)
        return struct.pack(">i", len(body)) + body

    return ask


def test_a_port_of_kafka_counts_only_if_it_takes_messages():
    assert KAFKA.speaks(api_versions(0, 1, 18))
    assert KAFKA.speaks(api_versions(18, 1, 0))
    assert not KAFKA.speaks(api_versions(1, 17, 18, 52))
    assert not KAFKA.speaks(lambda request: request)


@pytest.mark.parametrize(
    ("engine", "member", "objects"),
    [
        pytest.param(
            "kafka",
            pod({"WHO": "app", "WORD": "s3"}, r'echo "required user_${WHO}=\"${WORD}\";"'),
            [],
            id="a script writes the JAAS line",
        ),
        pytest.param(
            "kafka",
            pod({"KAFKA_CLIENT_USERS": "app,other"}, 'user_app="password-placeholder-0"'),
            [secret("mounted", {"controller-password": "x", "client-passwords": "s3,s4"})],
            id="lists of users and passwords",
        ),
        pytest.param(
            "kafka",
            pod(script="format --add-scram 'SCRAM-SHA-512=[name=app,password=s3]'"),
            [],
            id="a SCRAM user from formatting",
        ),
        pytest.param(
            "kafka",
            pod(labels=CLUSTER),
            [
                secret("far", {"jaas": 'username="x" password="y";'}, {"strimzi.io/cluster": "b"}),
                secret("app", {"jaas": 'required username="app" password="s3";'}, CLUSTER),
            ],
            id="a KafkaUser",
        ),
        pytest.param(
            "rabbitmq",
            pod(),
            [secret("mounted", {"default_user.conf": "default_user = app\ndefault_pass = s3\n"})],
            id="the operator's default user",
        ),
        pytest.param(
            "rabbitmq",
            pod({"RABBITMQ_USERNAME": "app", "RABBITMQ_PASSWORD_FILE": "/s/rabbitmq-password"}),
            [secret("mounted", {"rabbitmq-password": "s3"})],
            id="a password file",
        ),
        pytest.param(
            "rabbitmq",
            pod(),
            [secret("mounted", {"load.json": '{"users": [{"name": "app", "password": "s3"}]}'})],
            id="definitions",
        ),
    ],
)
def test_the_login_of_a_usual_layout_is_among_the_first_tried(engine, member, objects):
    logins = logins_for(member, engine, objects, Login())
    assert Login("app", "s3") in logins[:3]
    assert not {"y", "password-placeholder-0"} & {login.password for login in logins}


def test_the_certificate_of_a_kafka_user_is_tried_before_those_of_the_brokers():
    def pair(stem):
        return {f"{stem}.crt": f"BEGIN CERTIFICATE {stem}", f"{stem}.key": "PRIVATE KEY-----"}

    brokers = [secret(f"shop-{n}", pair(f"shop-{n}"), CLUSTER) for n in range(12)]
    found = certificates_for(pod(labels=CLUSTER), [*brokers, secret("app", pair("user"), CLUSTER)])
    assert found[1].source == "user.crt in Secret app"


def test_brokers_of_several_pools_are_selected_without_their_controllers():
    def node(name, role, is_broker):
        labels = {
            **CLUSTER,
            "strimzi.io/pool-name": name.rpartition("-")[0],
            "strimzi.io/pod-name": name,
            "strimzi.io/broker-role": str(is_broker).lower(),
        }
        return server(name, role, "kafka", 9092, labels, lineage="one" * is_broker)

    nodes = [node("a-0", "peer", True), node("b-1", "peer", True), node("c-2", "witness", False)]
    members = discovery.choose_members(nodes, "")
    assert names(members) == ["a-0", "b-1"]
    selector = discovery.selector_of([member.pod for member in members], [{}, {}])
    assert selector == "strimzi.io/broker-role=true,strimzi.io/cluster=shop"


@pytest.mark.parametrize(
    ("changed", "words"),
    [
        ({}, "acks=all promises no loss, unless all members lose power (flush.messages=never)"),
        ({"flush.messages": "1"}, "acks=all promises no loss"),
        ({"acks": "1"}, "the last writes before a failure may be lost"),
        (
            {"unclean.leader.election.enable": "true"},
            "the last writes before a failure may be lost",
        ),
    ],
)
def test_kafka_promises_no_loss_only_if_in_sync_replicas_acknowledge_and_lead(changed, words):
    assert durability_of(KAFKA, DEFAULTS | changed, 3) == words


@pytest.mark.parametrize(
    ("cause", "changed", "client"),
    [
        ("unfencedPrimary", {"acks": "1"}, {"ACKS": "all", "MIN_INSYNC_REPLICAS": "2"}),
        ("unfencedPrimary", {"acks": "1", "min.insync.replicas": "2"}, {"ACKS": "all"}),
        ("unfencedPrimary", {"acks": "1", "replicas": "2"}, {"ACKS": "all"}),
        ("unsyncedWrites", {}, {"FLUSH_MESSAGES": "1"}),
        ("unsyncedWrites", {"acks": "1"}, {"FLUSH_MESSAGES": "1", "ACKS": "all"}),
    ],
)
def test_a_fix_for_kafka_changes_only_what_is_missing(cause, changed, client):
    advice = KAFKA.advice(cause, DEFAULTS | changed)
    assert advice.client == {f"CLIENT_{name}": value for name, value in client.items()}
    assert set(advice.client) <= set(KAFKA.variables)


def test_a_fault_lasts_until_a_cut_off_leader_of_kafka_has_given_up_its_followers():
    assert KAFKA.detection_seconds({"replica.lag.time.max.ms": "unknown"}) == 45
    slow = {"replica.lag.time.max.ms": "10000", "broker.session.timeout.ms": "20000"}
    assert KAFKA.detection_seconds(slow) == 20
