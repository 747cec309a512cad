"""No object of a restored cluster points to the original, which may still be running."""

import copy

import attrs
import pytest

from k8slite.cloud.provider import ADDRESS_ANNOTATION
from k8slite.cluster.backup import relocation
from k8slite.cluster.backup.relocation import IP_ADDRESSES, KUBERNETES, LEASES, SLICES, Site
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec

OLD = Site(ClusterSpec(name="old", metrics=True), Place(port=1, slot=1, first_port=20000), "/old")
NEW = Site(ClusterSpec(name="new", runtime="fake"), Place(port=2, slot=2, first_port=21000), "/new")
USERS = "192.0.2.1"


def bridged(services, subnet="172.20.0"):
    is_dual = "," in services
    spec = ClusterSpec(
        runtime="oci", proxy="nftables", ip_families="ipv4,ipv6" if is_dual else "ipv4"
    )
    network = {"bridge": f"{subnet}.1", "subnet": f"{subnet}.0/24", "services": services}
    return Site(spec, attrs.evolve(OLD.place, relayed=False, dual_stack=is_dual, **network), "/b")


def moved(resource, obj, path="n/x"):
    assert resource in relocation.RESOURCES
    objects = {(resource, path): copy.deepcopy(obj)}
    return relocation.relocate(objects, OLD, NEW).get((resource, path))


def service(*addresses, **spec):
    return {"metadata": {}, "spec": {"clusterIP": addresses[0], "clusterIPs": [*addresses], **spec}}


def objects_at(site):
    place = site.place
    first = place.service_address(1)
    balancer = place.balancer_pool.partition("/")[0]
    hosts = [place.node_address(2), place.outer_address(1), place.host, USERS]
    hosts += place.control_plane_addresses(1) if not place.bridge else []
    web = service(place.service_address(30), externalIPs=hosts, loadBalancerIP=balancer)
    web["metadata"]["annotations"] = {ADDRESS_ANNOTATION: balancer}
    web["status"] = {"loadBalancer": {"ingress": [{"ip": balancer}, {"hostname": "x"}]}}
    address = {"name": first, "labels": {"ipaddress.kubernetes.io/ip-family": "IPv4"}}
    return {
        ("services", KUBERNETES): service(first, ports=[{"targetPort": place.port}]),
        ("services", "n/web"): web,
        ("services", "a/headless"): service("None"),
        ("services", "a/alias"): {"metadata": {}, "spec": {}},
        (IP_ADDRESSES, first): {
            "metadata": address,
            "spec": {"parentRef": {"resource": "services"}},
        },
        (IP_ADDRESSES, USERS): {"metadata": {"name": USERS}, "spec": {"parentRef": {}}},
        (relocation.SERVICE_CIDRS, "kubernetes"): {"spec": {"cidrs": [place.service_cidr]}},
        **{(relocation.SERVICE_CIDRS, name): {"spec": {"cidrs": []}} for name in "az"},
        ("endpoints", "a/x"): {"subsets": [{"notReadyAddresses": [{"ip": ip} for ip in hosts]}]},
        (SLICES, "a/x"): {"metadata": {"namespace": "a"}, "endpoints": [{"addresses": [*hosts]}]},
        (LEASES, "n/x"): {"metadata": {}},
        ("persistentvolumes", "a"): {"spec": {"hostPath": {"path": f"{site.directory}/volumes/a"}}},
        ("persistentvolumes", "b"): {"spec": {"local": {"path": f"{site.directory}/b"}}},
        ("persistentvolumes", "c"): {"spec": {"hostPath": {"path": "/older/volumes/c"}}},
    }


@pytest.mark.parametrize(
    ("old", "new"), [(OLD, NEW), (bridged("10.96.0.0/16"), bridged("10.97.0.0/16", "172.21.0"))]
)
def test_what_the_cluster_assigned_moves_and_what_the_user_chose_stays(old, new):
    assert relocation.relocate(objects_at(old), old, new) == objects_at(new)
    assert relocation.volume_names(objects_at(old), old.directory) == ["a"]
    assert {resource for resource, _ in objects_at(old)} <= set(relocation.RESOURCES)


def test_the_addresses_of_the_original_api_servers_and_pods_are_dropped():
    labels = {"apiserver.kubernetes.io/identity": "x", "kubernetes.io/service-name": "kubernetes"}
    obj = {
        "metadata": {"namespace": "default", "labels": labels},
        "spec": {"parentRef": {"resource": "services"}},
    }
    for resource in (LEASES, SLICES, "endpoints", IP_ADDRESSES):
        assert moved(resource, obj, KUBERNETES) is None
    manual = {"nodeName": "node-1", "ip": USERS, "addresses": [USERS]}
    pod = manual | {"targetRef": {}}
    kept = [manual, pod | {"nodeName": "foreign"}]
    subsets = [{"addresses": [pod, *kept]}, {"notReadyAddresses": [pod]}]
    assert moved("endpoints", {"subsets": subsets}) == {"subsets": [{"addresses": kept}]}
    name_server = manual | {"addresses": [OLD.place.node_address(1)]}
    slice_ = {"metadata": {"namespace": "n"}, "endpoints": [pod, name_server, *kept]}
    assert moved(SLICES, slice_)["endpoints"] == kept


def test_running_pods_of_our_nodes_lose_their_addresses_and_readiness():
    def pod(phase="Running", node="node-1", is_ready=True):
        conditions = [
            {"type": type_, "status": str(is_ready)} for type_ in ("Ready", "ContainersReady")
        ]
        status = dict.fromkeys(["podIP", "podIPs", "hostIP", "hostIPs"] if is_ready else [], "x")
        status |= {"phase": phase, "containerStatuses": [{"ready": is_ready}]}
        status["conditions"] = [*conditions, {"type": "PodScheduled", "status": "True"}]
        return {"spec": {"nodeName": node}, "status": status}

    assert moved("pods", pod()) == pod(is_ready=False)
    for kept in (pod("Succeeded"), pod("Failed"), pod(node="foreign")):
        assert moved("pods", kept) == kept


@pytest.mark.parametrize(
    ("name", "provider"), [("node-1", ""), ("x", "k8slite://old/x"), ("x", "")]
)
def test_only_our_nodes_move_to_the_new_provider(name, provider):
    def node(runtime, status, **spec):
        labels = {"node.kubernetes.io/instance-type": f"k8slite.{runtime}"}
        return {"metadata": {"labels": labels}, "spec": spec, "status": status}

    before = node("process", {"addresses": []}, providerID=provider, podCIDR="x", podCIDRs=["x"])
    after = node("fake", {}, providerID=f"k8slite://new/{name}")
    assert moved("nodes", before, name) == (before if (name, provider) == ("x", "") else after)


def test_services_get_distinct_addresses_in_a_smaller_range_or_the_restore_fails():
    old = bridged("10.96.0.0/16,fd00::/112")
    new = bridged("10.97.0.0/24")

    def specs(services, site=new):
        objects = {("services", str(n)): copy.deepcopy(obj) for n, obj in enumerate(services)}
        return [obj["spec"] for obj in relocation.relocate(objects, old, site).values()]

    before = ["10.96.0.255", "10.96.0.16", "10.97.0.16", "fd00::5", "10.96.0.254", USERS]
    after = [*(f"10.97.0.{n}" for n in (17, 16, 18, 19, 254)), USERS]
    assert [spec["clusterIP"] for spec in specs(map(service, before))] == after
    assert specs([service(USERS)], NEW)[0]["clusterIP"] == NEW.place.service_address(16)
    dual = service(
        "fd00::5", "10.96.0.5", ipFamilies=["IPv6", "IPv4"], ipFamilyPolicy="RequireDualStack"
    )
    single = service("10.97.0.5", ipFamilies=["IPv4"], ipFamilyPolicy="PreferDualStack")
    assert specs([dual]) + specs([dual], old) == [single["spec"], dual["spec"]]
    only_ipv6 = service("fd00::5", ipFamilies=["IPv6"], ipFamilyPolicy="SingleStack")
    assert specs([only_ipv6])[0]["ipFamilyPolicy"] == "SingleStack"
    crowd = [service(f"10.96.1.{n}") for n in range(240)]
    assert specs(crowd[1:])[-1]["clusterIP"] == "10.97.0.254"
    with pytest.raises(ValueError, match="do not fit"):
        specs(crowd)
