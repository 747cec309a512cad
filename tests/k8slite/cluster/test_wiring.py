"""Features that depend on how `up` connects the parts: volumes, certificates, kubelets' ports."""

from __future__ import annotations

import base64
import http.client
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from tests.k8slite.cluster.real import Cluster, cluster
from tests.waiting import eventually

pytestmark = [pytest.mark.machine, pytest.mark.slow]

EXAMPLE = Path(__file__).parents[3] / "examples" / "volume.yaml"
CLAIMS = "/api/v1/namespaces/default/persistentvolumeclaims"
PODS = "/api/v1/namespaces/default/pods"
REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("home"), "wiring") as made:
        flags = ("--control-planes", "1", "--nodes", "1", "--runtime", "process", "--fast")
        made.must("up", "--detach", *flags)
        yield made


def test_a_claim_of_the_default_class_is_a_directory(whole: Cluster) -> None:
    classes = "/apis/storage.k8s.io/v1/storageclasses"
    assert eventually(lambda: whole.get(classes)["items"])
    claim, pod = yaml.safe_load_all(EXAMPLE.read_text())
    whole.get(CLAIMS, claim)
    whole.get(PODS, pod)
    assert eventually(lambda: [*whole.layout.volumes.glob("pvc-*/count")])
    (file,) = whole.layout.volumes.glob("pvc-*/count")
    assert eventually(file.read_text) == "1\n"
    bound = whole.get(f"{CLAIMS}/count")
    assert bound["status"]["phase"] == "Bound"
    assert bound["spec"]["storageClassName"] == "standard"
    assert bound["spec"]["volumeName"] == file.parent.name


def test_an_approved_request_is_signed_by_the_authority(whole: Cluster) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "jane")])
    request = x509.CertificateSigningRequestBuilder().subject_name(subject)
    pem = request.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    wanted: dict[str, Any] = {
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": {"name": "jane"},
        "spec": {
            "request": base64.b64encode(pem).decode(),
            "signerName": "kubernetes.io/kube-apiserver-client",
            "usages": ["client auth"],
        },
    }
    made = whole.get(REQUESTS, wanted)
    approved = {"type": "Approved", "status": "True", "reason": "Test"}
    whole.get(
        f"{REQUESTS}/jane/approval", {**made, "status": {"conditions": [approved]}}, method="PUT"
    )

    def certificate() -> str:
        status = whole.get(f"{REQUESTS}/jane").get("status") or {}
        return str(status.get("certificate", ""))

    issued = eventually(certificate)
    loaded = x509.load_pem_x509_certificate(base64.b64decode(issued))
    assert loaded.subject == subject
    authority = x509.load_pem_x509_certificate((whole.layout.pki / "ca.crt").read_bytes())
    loaded.verify_directly_issued_by(authority)


def ask_kubelet(whole: Cluster, path: str, token: str = "") -> int:
    """The status of a request without a client certificate, as Prometheus sends it."""
    status = whole.get("/api/v1/nodes/node-1")["status"]
    (address,) = (each["address"] for each in status["addresses"] if each["type"] == "InternalIP")
    port = status["daemonEndpoints"]["kubeletEndpoint"]["Port"]
    context = ssl.create_default_context(cafile=whole.layout.pki / "ca.crt")
    with closing(http.client.HTTPSConnection(address, port, context=context, timeout=20)) as client:
        client.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
        with client.getresponse() as response:
            response.read()
            return response.status


def token_for(whole: Cluster, subresource: str) -> str:
    """The token of a new service account that may get only this subresource of nodes."""
    name, rbac = f"reads-{subresource}", "/apis/rbac.authorization.k8s.io/v1"
    named, accounts = {"metadata": {"name": name}}, "/api/v1/namespaces/default/serviceaccounts"
    rule = {"apiGroups": [""], "verbs": ["get"], "resources": [f"nodes/{subresource}"]}
    binding = {
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name},
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": name}],
    }
    whole.get(accounts, named)
    whole.get(f"{rbac}/clusterroles", {**named, "rules": [rule]})
    whole.get(f"{rbac}/clusterrolebindings", {**named, **binding})
    return str(whole.get(f"{accounts}/{name}/token", {"spec": {}})["status"]["token"])


KUBELET_PATHS = {
    "healthz": ["/healthz"],
    "configz": ["/configz"],
    "pods": ["/pods", "/runningpods/"],
    "metrics": ["/metrics", "/metrics/cadvisor", "/metrics/probes", "/metrics/resource"],
    "stats": ["/stats/summary"],
    "log": ["/logs/", "/logs/kubelet.log", "/logs/kube-proxy.log"],
    "proxy": ["/healthz", "/configz", "/pods", "/runningpods/"],
}
ALL_KUBELET_PATHS = {path for paths in KUBELET_PATHS.values() for path in paths}


@pytest.mark.parametrize("token", ["", "nonsense"])
def test_a_kubelet_needs_credentials(whole: Cluster, token: str) -> None:
    assert {ask_kubelet(whole, path, token) for path in ALL_KUBELET_PATHS} == {401}


@pytest.mark.parametrize("subresource", KUBELET_PATHS)
def test_a_kubelet_authorizes_by_subresource(whole: Cluster, subresource: str) -> None:
    token, allowed = token_for(whole, subresource), KUBELET_PATHS[subresource]
    found = {path: ask_kubelet(whole, path, token) for path in ALL_KUBELET_PATHS}
    assert found == {path: 200 if path in allowed else 403 for path in ALL_KUBELET_PATHS}


def test_the_logs_of_a_node_through_the_api(whole: Cluster) -> None:
    assert ">kubelet.log</a>" in whole.text("/api/v1/nodes/node-1/proxy/logs/")
