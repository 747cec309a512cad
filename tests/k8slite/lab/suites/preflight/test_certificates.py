"""Without cert-manager, the check issues self-signed Certificates and injects their CA."""

import base64
import contextlib
import ssl
from pathlib import Path

import pytest

from k8slite.lab.kits.leader.suite.scenarios import Options
from k8slite.lab.kits.leader.suite.suite import LeaderSuite
from k8slite.lab.objects.webhooks import with_final_configurations
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.suites.preflight.findings import Obstructed
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.output import save_tests
from tests.k8slite.lab.suites.preflight.samples import named
from tests.k8slite.lab.suites.preflight.test_check import mounting, write

HOST = "hook.default.svc"
SERVICE = {"name": "hook", "namespace": "default"}
CONTROLLER = mounting(secret={"secretName": "tls"})


def of_cert_manager(kind, name, **spec):
    return {
        "apiVersion": "cert-manager.io/v1",
        "kind": kind,
        "metadata": {"name": name},
        "spec": spec,
    }


def certificate(**spec):
    usual = {"dnsNames": [HOST], "secretName": "tls", "issuerRef": {"name": "own"}}
    return of_cert_manager("Certificate", "serving", **(usual | spec))


ISSUER = of_cert_manager("Issuer", "own", selfSigned={})
CA_ISSUER = [
    of_cert_manager("Issuer", "own", ca={"secretName": "root"}),
    of_cert_manager(
        "Certificate",
        "root",
        isCA=True,
        secretName="root",
        issuerRef={"name": "first", "kind": "ClusterIssuer"},
    ),
    of_cert_manager("ClusterIssuer", "first", selfSigned={}),
]


def callers(annotation="inject-ca-from", source="default/serving"):
    def annotated(version, kind, name, **fields):
        metadata = {"name": name, "annotations": {f"cert-manager.io/{annotation}": source}}
        return {"apiVersion": f"{version}.k8s.io/v1", "kind": kind, "metadata": metadata, **fields}

    hook = {"name": "a.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None"}
    hook["clientConfig"] = {"service": SERVICE}
    conversion = {"webhook": {"clientConfig": {"service": SERVICE, "caBundle": "Cg=="}}}
    api = {"service": SERVICE, "group": "a.example.com", "version": "v1"}
    api |= {"groupPriorityMinimum": 1, "versionPriority": 1}
    return [
        annotated("admissionregistration", "MutatingWebhookConfiguration", "m", webhooks=[hook]),
        annotated("admissionregistration", "ValidatingWebhookConfiguration", "v", webhooks=[hook]),
        annotated(
            "apiextensions", "CustomResourceDefinition", "c", spec={"conversion": conversion}
        ),
        annotated("apiregistration", "APIService", "v1.a.example.com", spec=api),
    ]


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def clusters_for(*objects):
    files = [write(CONTROLLER, *objects)]
    return LeaderSuite(lease="", options=Options(), kinds=[], files=files).clusters


def bundles_in(value):
    if isinstance(value, dict):
        return [value["caBundle"]] if "caBundle" in value else bundles_in(list(value.values()))
    inner = value if isinstance(value, list | tuple) else ()
    return [bundle for item in inner for bundle in bundles_in(item)]


def shake_hands(secret, bundle, host):
    for name, value in secret["data"].items():
        Path(name).write_bytes(base64.b64decode(value))
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain("tls.crt", "tls.key")
    calling = ssl.create_default_context(cadata=base64.b64decode(bundle).decode())
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = calling.wrap_bio(down, up, server_hostname=host)
    for side in (client, serving.wrap_bio(up, down, server_side=True)):
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()


@pytest.mark.parametrize(
    "objects",
    [
        [ISSUER, certificate(), *callers()],
        [ISSUER, certificate(privateKey={"algorithm": "ECDSA", "size": 384}), *callers()],
        [ISSUER, certificate(privateKey={"algorithm": "Ed25519"}), *callers()],
        [certificate(), *CA_ISSUER, *callers()],
        [certificate(), *CA_ISSUER, *callers("inject-ca-from-secret", "default/root")],
    ],
)
def test_every_caller_trusts_the_certificate_that_the_pod_mounts(objects):
    clusters = clusters_for(*objects)
    applied = clusters.deployment.manifests.objects
    (secret,) = (obj for obj in applied if obj["metadata"]["name"] == "tls")
    bundles = bundles_in(applied)
    assert bundles == [secret["data"]["ca.crt"]] * 4
    shake_hands(secret, bundles[0], HOST)
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(secret, bundles[0], "other.default.svc")
    said = "\n".join(clusters.findings.lines())
    assert "supplied: Secret default/tls (self-signed" in said
    assert said.count("supplied: caBundle of ") == 4


def test_a_saved_scenario_deploys_the_same_certificates():
    clusters = clusters_for(ISSUER, certificate(), *callers())
    save_tests(clusters, [SuiteTest("crash", "crash")], Path("saved"))
    (saved,) = read_scenario("saved/crash.yaml").setup
    assert with_final_configurations(saved.objects) == list(clusters.deployment.manifests.objects)


def test_a_webhook_configuration_keeps_its_place_before_the_objects_that_it_admits():
    page = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "page"}}
    clusters = clusters_for(ISSUER, certificate(), callers()[0], page)
    save_tests(clusters, [SuiteTest("crash", "crash")], Path("saved"))
    (saved,) = read_scenario("saved/crash.yaml").setup
    for objects in (clusters.deployment.manifests.objects, saved.objects):
        configuration, last = with_final_configurations(objects)[-2:]
        assert configuration["webhooks"][0]["clientConfig"]["caBundle"]
        assert last == page


def test_nothing_is_issued_if_the_manifests_bring_cert_manager_or_the_secret():
    definition = named("apiextensions.k8s.io/v1", "CustomResourceDefinition")
    definition["spec"] = {"group": "cert-manager.io", "names": {"kind": "Certificate"}}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tls"}}
    for own in (definition, secret):
        assert clusters_for(own, ISSUER, certificate(), *callers()).findings.supplied == []


@pytest.mark.parametrize(
    ("objects", "words"),
    [
        ([of_cert_manager("Issuer", "own", acme={}), certificate()], "create secret tls tls"),
        ([certificate(issuerRef="own")], "install cert-manager with --setup"),
        ([ISSUER, certificate(dnsNames=HOST)], "dnsNames must be a list of strings"),
        ([ISSUER, certificate(ipAddresses=["x"])], "Certificate default/serving cannot be issued"),
        ([ISSUER, certificate(privateKey={"size": 7})], "unknown algorithm or size"),
        ([ISSUER, certificate(privateKey="RSA")], "cannot be issued"),
    ],
)
def test_a_certificate_that_cannot_be_issued_gets_advice_that_works(objects, words):
    with pytest.raises(Obstructed, match=words) as raised:
        clusters_for(*objects).check()
    assert "from-literal" not in str(raised.value)
