"""Moving the time of a light cluster, as real clients see it."""

import datetime
import http.client
import http.server
import json
import ssl
import threading
import time
from base64 import b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from k8slite.lab.worlds.light.clock import EXACT_END_SECONDS, jump_of
from k8slite.testing import CommandError
from tests.k8slite.testing.manifests import cron_job, deployment, obj, pod, template


def leaders(cluster):
    leases = cluster.list("leases", namespace="kube-system")
    return {
        each["metadata"]["name"]: (each["spec"]["holderIdentity"], each["spec"].get("acquireTime"))
        for each in leases
    }


def reasons(cluster):
    return {event["reason"] for event in cluster.list("events", namespace=None)}


@pytest.mark.long
@pytest.mark.slow
def test_cron_jobs_ttls_back_offs_and_tokens_follow_the_clock(k8slite):
    job = {"ttlSecondsAfterFinished": 300, "template": template("Never", run_seconds=60)}
    k8slite.apply(
        cron_job("minutely", "* * * * *"),
        obj("Job", "once", "batch/v1", spec=job),
        pod("crashing", exit_code=3, run_seconds=1),
    )
    robot = k8slite.kubeconfig_for("default/robot", expires="10m")
    whoami = ["--kubeconfig", robot, "auth", "whoami"]
    k8slite.advance(0)
    before = leaders(k8slite)

    k8slite.advance("5m")
    assert k8slite.get("job/once")["status"]["succeeded"] == 1
    assert "system:serviceaccount:default:robot" in k8slite.kubectl(*whoami)
    [container] = k8slite.get("pod/crashing")["status"]["containerStatuses"]
    assert container["restartCount"] in (4, 5)  # after 10, 20, 40, 80 and 160 seconds

    k8slite.advance("7m")
    names = [each["metadata"]["name"] for each in k8slite.list("jobs")]
    minutes = sorted(int(name.removeprefix("minutely-")) for name in names)  # `once` is gone
    assert len(minutes) >= 12
    assert minutes == list(range(minutes[0], minutes[0] + len(minutes)))
    with pytest.raises(CommandError, match=r"Unauthorized|logged in"):
        k8slite.kubectl(*whoami)
    ahead = k8slite.now() - datetime.datetime.now(datetime.UTC)
    assert datetime.timedelta(minutes=10) < ahead <= datetime.timedelta(minutes=12)
    assert leaders(k8slite) == before
    assert "NodeNotReady" not in reasons(k8slite)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.k8slite(nodes=2)
def test_pods_of_a_dead_node_are_evicted_after_their_toleration(k8slite):
    k8slite.apply(deployment("web", 1))
    [first] = k8slite.wait_for_all("pods", "Ready", count=1)
    node = first["spec"]["nodeName"]
    k8slite.kill(node, seconds=None)
    k8slite.advance("4m")
    k8slite.wait_for(f"node/{node}", "Ready=Unknown", timeout=0)
    assert len(k8slite.list("pods")) == 1
    k8slite.advance("3m")
    assert "deletionTimestamp" in k8slite.get(first)["metadata"]
    k8slite.wait_for("deployment/web", fields={"status.readyReplicas": 1}, timeout=0)
    k8slite.heal()
    k8slite.wait_for(first, deleted=True)


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
def test_a_week_passes_in_steps_without_the_loss_of_a_node_or_leader(k8slite):
    k8slite.apply(cron_job("nightly", "0 3 * * *"), pod("steady"))
    steady = k8slite.wait_for("pod/steady", "Ready")
    node, before = k8slite.get("node/node-1"), leaders(k8slite)
    k8slite.advance("7d")
    assert len(k8slite.list("jobs")) == 7
    assert k8slite.get(steady)["status"] == steady["status"]
    assert leaders(k8slite) == before
    since = [each["lastTransitionTime"] for each in node["status"]["conditions"]]
    now = k8slite.get(node)["status"]["conditions"]
    assert [each["lastTransitionTime"] for each in now] == since


@pytest.mark.long
@pytest.mark.slow
def test_connections_of_real_clients_outlast_an_advance(k8slite):
    pki = k8slite.layout.pki
    tls = ssl.create_default_context(cafile=pki / "ca.crt")
    tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")
    connection = http.client.HTTPSConnection(*k8slite.layout.read()[1].api, context=tls)
    command = ["kubectl", "get", "jobs", "--watch", "--output=name"]
    k8slite.apply(cron_job("minutely", "* * * * *"))
    k8slite.advance("1m")
    watcher = k8slite.run_operator(command)
    watcher.wait_for_output("minutely")
    try:
        connection.putrequest("POST", "/api/v1/namespaces/default/configmaps")
        body = json.dumps(obj("ConfigMap", "slow")).encode()
        connection.putheader("Content-Length", str(len(body)))
        connection.putheader("Content-Type", "application/json")
        connection.endheaders()
        k8slite.advance("5m")
        connection.send(body)
        assert connection.getresponse().status == 201
    finally:
        connection.close()
    k8slite.eventually(lambda: len(set(watcher.output().split())) >= 6)


class SlowWebhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        time.sleep(0.2)
        review["response"] = {"uid": review.pop("request")["uid"], "allowed": True}
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.mark.long
@pytest.mark.slow
def test_time_waits_for_a_webhook(k8slite):
    pki = k8slite.layout.pki
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pki / "apiserver.crt", pki / "apiserver.key")
    with http.server.HTTPServer(("127.0.0.1", 0), SlowWebhook) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        rule = {"apiGroups": ["batch"], "apiVersions": ["v1"], "resources": ["jobs"]}
        webhook = {
            "name": "slow.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "timeoutSeconds": 5,
            "rules": [{**rule, "operations": ["CREATE"]}],
            "clientConfig": {
                "url": f"https://127.0.0.1:{server.server_port}/",
                "caBundle": b64encode((pki / "ca.crt").read_bytes()).decode(),
            },
        }
        kind, version = "ValidatingWebhookConfiguration", "admissionregistration.k8s.io/v1"
        k8slite.apply(obj(kind, "slow", version, webhooks=[webhook]), cron_job("c", "* * * * *"))
        try:
            k8slite.advance("3m")
        finally:
            server.shutdown()
    assert len(k8slite.list("jobs")) >= 2
    assert "FailedCreate" not in reasons(k8slite)


seconds = st.floats(-10, 1e7)


@given(seconds, seconds, st.floats(0, 1e5))
def test_a_jump_ends_within_the_advance_and_makes_no_timer_later_than_a_step(to_timer, left, step):
    jump = jump_of(to_timer, left, step)
    assert 0 <= jump <= max(left, 0)
    assert jump <= max(to_timer, 0) + (step if left > EXACT_END_SECONDS else 0)
    assert jump >= min(to_timer, left)
