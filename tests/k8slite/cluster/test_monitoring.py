"""With `up --metrics`, each component is a target that Prometheus can discover and scrape."""

import http.client
import shutil
import ssl
from contextlib import closing

import pytest

from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_user_namespace import answer
from tests.ordinary import as_user, make_home
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

SYSTEM = "/api/v1/namespaces/kube-system"
PORTS = {
    "etcd": 2381,
    "kube-scheduler": 10259,
    "kube-controller-manager": 10257,
    "kube-proxy": 10249,
}
SECURE = ("apiserver", "kube-scheduler", "kube-controller-manager")
UP = ("up", "--detach", "--fast")


def endpoints(made, namespace, name, port_name, fields=("addresses", "notReadyAddresses")):
    return {
        (address["ip"], port["port"])
        for each in made.get(f"/api/v1/namespaces/{namespace}/endpoints")["items"]
        if each["metadata"]["name"] == name
        for subset in each.get("subsets", ())
        for field in fields
        for address in subset.get(field, ())
        for port in subset["ports"]
        if port["name"] == port_name
    }


def discover(made):
    """Return the job, IP address and port of each target."""
    found = {("apiserver", *each) for each in endpoints(made, "default", "kubernetes", "https")}
    found |= {("dns", *each) for each in endpoints(made, "kube-system", "kube-dns", "metrics")}
    for pod in made.get(f"{SYSTEM}/pods")["items"]:
        job = pod["metadata"]["labels"].get("component")
        if job in PORTS and "podIP" in pod["status"]:
            found.add((job, pod["status"]["podIP"], PORTS[job]))
    return found


def wait_targets(made, planes, nodes):
    def complete():
        found = discover(made)
        return len(found) == 4 * planes + 2 * nodes and found

    return eventually(complete, explain=lambda: str(sorted(discover(made))))


def token_of(made, name, role):
    made.get(f"{SYSTEM}/serviceaccounts", {"metadata": {"name": name}})
    binding = {
        "metadata": {"name": name},
        "roleRef": {"kind": "ClusterRole", "name": role},
        "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": "kube-system"}],
    }
    made.get("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
    return made.get(f"{SYSTEM}/serviceaccounts/{name}/token", {"spec": {}})["status"]["token"]


def scrape(made, target, token="", path="/metrics", seconds=20):
    """Return the HTTP status, or 0 if the target does not answer or its certificate is wrong."""
    job, host, port = target
    connection = http.client.HTTPConnection(host, port, timeout=seconds)
    if job in SECURE:
        tls = ssl.create_default_context(cafile=made.layout.pki / "ca.crt")
        connection = http.client.HTTPSConnection(host, port, timeout=seconds, context=tls)
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        with closing(connection):
            connection.request("GET", path, headers=headers)
            with connection.getresponse() as response:
                body = response.read()
    except (OSError, http.client.HTTPException):
        return 0
    assert (response.status, path) != (200, "/metrics") or b"process_cpu_seconds_total" in body
    return response.status


def down(made, targets, token):
    return {each for each in targets if scrape(made, each, token) != 200}


def test_targets_check_tokens_and_go_down_with_their_processes(tmp_path):
    with cluster(tmp_path, "scraped") as made:
        made.must(*UP, "--metrics", "--runtime", "process", "--nodes", "1")
        token, other = token_of(made, "scraper", "system:monitoring"), token_of(made, "x", "view")
        targets, (_, place) = wait_targets(made, 3, 1), made.layout.read()
        assert eventually(lambda: not down(made, targets, token))
        second = {each for each in targets if each[1] == place.control_plane_address(2)}
        for each in second:
            assert eventually(lambda each=each: scrape(made, each, path="/readyz") == 200)
            if each[0] in SECURE:
                assert [scrape(made, each, bad) for bad in ("", "wrong", other)] == [403, 401, 403]

        made.must("chaos", "kill", "control-plane-2", "--for", "inf")
        assert eventually(lambda: down(made, targets, token) == second)
        assert eventually(made.answers)
        dead = {(place.control_plane_address(2), place.port)}
        fields = ["notReadyAddresses"]
        assert eventually(lambda: endpoints(made, "default", "kubernetes", "https", fields) == dead)
        assert discover(made) == targets
        made.must("chaos", "resume", "control-plane-2")
        assert eventually(lambda: not down(made, targets, token))

        made.must("chaos", "pause", "control-plane-2", "--for", "inf")
        assert not any(scrape(made, each, token, seconds=0.2) for each in second)


@pytest.mark.campaign
def test_targets_survive_restart_scale_and_restore(tmp_path):
    def all_up(made, planes, nodes):
        assert eventually(lambda: not down(made, wait_targets(made, planes, nodes), token))
        return discover(made)

    with cluster(tmp_path / "home", "first") as made, cluster(tmp_path / "home", "copy") as copy:
        made.must(*UP, "--control-planes", "1", "--nodes", "1")
        if made.layout.read()[0].user_namespace:
            pytest.skip("the host cannot reach the targets of a rootless cluster")
        token = token_of(made, "scraper", "system:monitoring")
        made.must("stop")
        made.must("up", "--detach", "--metrics")
        first = all_up(made, 1, 1)
        made.must("scale", "--control-planes", "3", "--nodes", "2")
        assert all_up(made, 3, 2) > first
        made.must("scale", "--control-planes", "1", "--nodes", "1")
        assert all_up(made, 1, 1) == first
        made.must("stop")
        made.must("start")
        assert all_up(made, 1, 1) == first
        made.must("backup", str(tmp_path / "backup"))
        copy.must("restore", str(tmp_path / "backup"))
        assert eventually(lambda: all_up(copy, 1, 1).isdisjoint(first))
        assert all_up(made, 1, 1) == first


@pytest.fixture
def home():
    path = make_home()
    yield path
    shutil.rmtree(path)


@pytest.mark.tool("runc")
@pytest.mark.tool("iptables-restore")
def test_pods_of_a_rootless_cluster_reach_all_targets(home):
    with cluster(home / "clusters", "scraped", as_user()) as made:
        made.must(*UP, "--metrics", "--control-planes", "1", "--nodes", "1")
        if not made.layout.read()[0].bridged:
            pytest.skip("rootless containers are not available")
        script = "".join(
            f"until nc -w 5 {host} {port} </dev/null; do sleep 1; done; "
            if job in SECURE
            else f"until wget -qO- {host}:{port}/metrics | grep -q process_cpu; do sleep 1; done; "
            for job, host, port in wait_targets(made, 1, 1)
        )
        assert answer(made, "scraper", f"{script} echo reached").strip().endswith("reached")
