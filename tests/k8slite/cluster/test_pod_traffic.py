"""The pure parts of the injector for pods: shaping, DNS answers, and the choice of pods."""

import ipaddress
import random
import statistics
import struct
from collections import Counter

import dns.message
import dns.rcode
import pytest

from k8slite.lab.faults.effect_values import KilledOnce
from k8slite.lab.faults.pod_faults import Bucket, Chance, PodFault, Shaping
from k8slite.lab.faults.pods import translate, why_not
from k8slite.lab.faults.vocabulary import make_fault, parse_step, write_step
from k8slite.lab.injection.processes.pods import aiming, packets
from k8slite.lab.injection.processes.pods.external_targets import ClusterNames
from k8slite.lab.injection.processes.pods.processes import ProcessTable
from k8slite.lab.injection.processes.pods.shaping import PacketShaper
from k8slite.lab.injection.processes.pods.traffic import Point, Traffic
from k8slite.lab.targets.pods import PodInfo, Pods
from k8slite.lab.targets.resolution import NoTarget


def delays(shaping, count=20_000, size=100, interval=0.0):
    shaper = PacketShaper(shaping, random.Random(1))
    return [shaper.delay_of(size, number * interval) for number in range(count)]


def test_full_correlation_still_loses_only_a_share():
    lost = [each is None for each in delays(Shaping(loss=Chance(0.25, 1.0)))]
    assert statistics.mean(lost) == pytest.approx(0.25, abs=0.15)


@pytest.mark.parametrize("correlation", [0, 0.75])
def test_correlation_makes_bursts_but_keeps_the_share(correlation):
    lost = [each is None for each in delays(Shaping(loss=Chance(0.2, correlation)))]
    assert statistics.mean(lost) == pytest.approx(0.2, abs=0.02)
    assert statistics.correlation(lost[1:], lost[:-1]) == pytest.approx(correlation, abs=0.03)


def test_jitter_is_even_and_reordering_skips_the_delay():
    found = delays(Shaping(delay=0.2, jitter=0.05))
    summary = min(found), statistics.mean(found), max(found)
    assert summary == pytest.approx((0.15, 0.2, 0.25), abs=0.002)
    assert delays(Shaping(delay=1, reordering=Chance(1), reordering_gap=3), 6) == [1, 1, 0] * 2


def test_a_bucket_passes_its_burst_then_queues_then_drops():
    shaping = Shaping(buckets=(Bucket(1000, 200),), queue_bytes=150)
    assert delays(shaping, 5) == pytest.approx([0, 0, 0.1, None, None])
    passed = [each for each in delays(shaping, 10_000, interval=0.01) if each is not None]
    assert len(passed) * 100 == pytest.approx(1000 * 100, rel=0.01)


@pytest.mark.parametrize(("buffer", "limit"), [(10_000, 100), (100, 10_000)])
def test_a_packet_above_the_limit_or_the_buffer_is_dropped_on_an_idle_link(buffer, limit):
    shaping = Shaping(buckets=(Bucket(1e5, buffer),), queue_bytes=limit)
    assert (delays(shaping, 1, size=1000), delays(shaping, 1, size=84)) == ([None], [0])


def word_sum(data):
    data += b"\0" * (len(data) % 2)
    return sum(struct.unpack(f"!{len(data) // 2}H", data)) % 0xFFFF


@pytest.mark.parametrize(("server", "pod"), [("10.0.0.1", "10.0.0.2"), ("fd00::1", "fd00::2")])
def test_a_falsified_answer_is_a_valid_packet(server, pod):
    query = dns.message.make_query("Db.Example.com", "AAAA")
    ends = packets.packed(server) + packets.packed(pod)
    start = bytes([0x60, 0, 0, 0, 0, 0, 17, 64] if ":" in pod else [0x45, *[0] * 8, 17, 0, 0])
    data = (
        start + ends + struct.pack("!HHI", 53, 4000, 0) + dns.message.make_response(query).to_wire()
    )
    packet = packets.parse(data, len(data))
    assert packets.is_answer_for(packet, ["d?.example.*"])
    assert not packets.is_answer_for(packet, ["example.com"])
    assert not packets.is_answer_for(packets.parse(data[:-9], len(data)), [])

    for answer, code in (("error", dns.rcode.SERVFAIL), ("random", dns.rcode.NOERROR)):
        made = packets.falsified(packet, answer, random.Random(0))
        header, datagram = made[: packet.header_bytes], made[packet.header_bytes :]
        assert word_sum(ends + struct.pack("!HH", 17, len(datagram)) + datagram) == 0
        assert ":" in pod or word_sum(header) == 0
        message = dns.message.from_wire(datagram[8:])
        assert query.is_response(message)
        assert message.rcode() == code
    assert message.answer[0][0].address.startswith("2001:db8:")


def pod(number, app, **spec):
    return {
        "metadata": {"namespace": "default", "name": f"p{number}", "labels": {"app": app}},
        "spec": {"nodeName": "node-1", **spec},
        "status": {"podIPs": [{"ip": f"10.0.0.{number}"}]},
    }


PODS = PodInfo.of(
    [*(pod(n, "db") for n in (1, 2, 3)), pod(4, "web"), pod(5, "db", hostNetwork=True)]
)


def cut_pairs(fault, pods=PODS[:4]):
    """The pairs of pods, as (sender, receiver), whose packets a fault drops."""
    rng = random.Random(0)
    traffic, local = Traffic(rng), aiming.addresses_of(pods)
    aimed = aiming.aim(translate(fault, 1, pods, rng), pods, rng)
    traffic.set_filters([aiming.filter_of(1, part, pods) for part in aimed.parts])
    sent = [packets.Packet(one, other, 60) for one in local for other in local if one != other]
    everywhere = Point.LEAVES | Point.ARRIVES | Point.BETWEEN
    dropped = [p for p in sent if traffic.judge(p, everywhere, local, 0).delay is None]
    return {(p.source[-1], p.destination[-1]) for p in dropped}


def test_a_nodes_virtual_address_is_cut_as_a_sender_but_not_as_a_service():
    rng = random.Random(0)
    fault = make_fault("partition", target="pod:p1", peers="pod:p2")
    (part, *_) = aiming.aim(translate(fault, 1, PODS, rng), PODS, rng).parts
    cut = aiming.filter_of(1, part, PODS, more=["10.1.0.0"], senders=["192.0.2.7"])
    own, tunnel, virtual = map(packets.packed, ("10.0.0.1", "10.1.0.0", "192.0.2.7"))

    def is_cut(source, destination):
        packet = packets.Packet(source, destination, 60)
        return cut.link_of(packet, Point.LEAVES | Point.ARRIVES, [own]) is not None

    assert (is_cut(tunnel, own), is_cut(own, tunnel)) == (True, True)
    assert (is_cut(virtual, own), is_cut(own, virtual)) == (True, False)


def test_partitions_between_sets_of_pods():
    one_way = make_fault("partition", target="pods:app=web", peers="pods:app=db", direction="from")
    assert cut_pairs(one_way) == {(1, 4), (2, 4), (3, 4)}
    groups = make_fault("partition", groups=["pod:p1", "pod:p2", "pods:app=web"])
    assert cut_pairs(groups) == {(a, b) for a in (1, 2, 4) for b in (1, 2, 4) if a != b}
    senders = Counter(
        a for a, _ in cut_pairs(make_fault("partition", target="pods:app=db", shape="majority"))
    )
    assert sorted(senders.values()) == [1, 1, 2]


def test_a_peer_that_is_drawn_is_another_pod():
    one = (Pods(labels="app=db", count=1),)
    for seed in range(20):
        fault = PodFault(effect=Shaping(), pods=one, peers=one)
        (part,) = aiming.aim([fault], PODS, random.Random(seed)).parts
        assert part.fault.pods != part.fault.peers


def test_a_share_of_no_pods_does_not_stand_for_all():
    nobody = Pods(labels="app=db", max_percent=0.5)
    for ends in ({"pods": (nobody,)}, {"pods": (Pods(),), "peers": (nobody,)}):
        aimed = aiming.aim([PodFault(effect=Shaping(), **ends)], PODS, random.Random(0))
        assert not aimed.parts
        assert not aiming.evidence_of(aimed, Counter()).took_effect


def test_a_refusal_names_the_network_of_the_node_as_its_reason():
    on_host = [pod for pod in PODS if pod.obj["spec"].get("hostNetwork")]
    fault = PodFault(effect=Shaping(), pods=(Pods(follow=False),))
    with pytest.raises(NoTarget, match=f"only {on_host[0].key}, and pods with hostNetwork"):
        aiming.aim([fault], on_host, random.Random(0))


def test_pods_without_the_container_are_skipped():
    specs = {name: {"containers": [{"name": name}], "nodeName": "a"} for name in ("a", "b")}
    pods = PodInfo.of(
        {"metadata": {"name": name, "namespace": "n"}, "spec": spec, "status": {"phase": "Running"}}
        for name, spec in specs.items()
    )
    fault = PodFault(
        effect=KilledOnce(), pods=(Pods(follow=False, namespaces=("n",)),), containers=("b",)
    )
    aimed = aiming.aim([fault], pods, random.Random(0))
    assert (aimed.pods, aimed.notes) == (("n/b",), ("n/a has no container 'b', but a",))


def service(name, ip, **spec):
    spec |= {"clusterIP": ip, "clusterIPs": [ip] if ip else [], "ports": [{"port": 80}]}
    return {"metadata": {"name": name, "namespace": "shop"}, "spec": spec}


def endpoints(name):
    labels = {"kubernetes.io/service-name": name}
    return {
        "metadata": {"name": name, "namespace": "shop", "labels": labels},
        "addressType": "IPv4",
        "ports": [{"name": "", "port": 8080}],
        "endpoints": [{"addresses": [f"10.1.0.{n}"], "hostname": f"{name}-{n}"} for n in (1, 2)],
    }


async def test_external_targets_are_resolved_inside_the_cluster():
    alias = service("alias", "", type="ExternalName", externalName="web.shop.svc.cluster.local")
    services = [service("web", "10.96.0.7"), service("db", "None"), alias]
    names = ClusterNames(services, [endpoints("web"), endpoints("db")])
    for name in ("web.shop", "Web.shop.svc", "web.shop.svc.cluster.local.", "alias.shop"):
        assert await names.resolve(f"{name}:80") == ["[10.96.0.7]:80"]
    assert await names.resolve("db.shop") == ["[10.1.0.1]:0", "[10.1.0.2]:0"]
    assert await names.resolve("db-2.db.shop.svc") == ["[10.1.0.2]:0"]
    replies = await names.resolve("web.shop:80", replies_only=True)
    assert replies == ["[10.96.0.7]:80", "[10.1.0.1]:8080", "[10.1.0.2]:8080"]
    with pytest.raises(NoTarget, match="no such Service"):
        await names.resolve("web.default.svc.cluster.local")


def test_pods_in_the_network_of_their_node_are_left_out_with_a_note():
    fault = PodFault(effect=Shaping(), pods=(Pods(labels="app=db"),))
    aimed = aiming.aim([fault], PODS, random.Random(0))
    assert aimed.pods == ("default/p1", "default/p2", "default/p3")
    assert "hostNetwork" in aimed.notes[0]
    own = aiming.filter_of(1, aimed.parts[0], PODS).own
    assert ipaddress.ip_address("10.0.0.5").packed not in own


@pytest.mark.parametrize(
    ("target", "given", "direction"),
    [("pods:app=web", {}, "to"), ("pod:a", {"direction": "both"}, "both"), ("node-1", {}, "both")],
)
def test_a_delay_of_pods_acts_on_what_they_send_by_default(target, given, direction):
    fault = parse_step({"delay": {"target": target, **given}})
    assert fault.direction == direction
    assert parse_step(write_step(fault)) == fault


@pytest.mark.parametrize(
    ("step", "runtime", "words"),
    [
        ({"kill": "pod:a"}, "fake", ""),
        ({"delay": "pod:a"}, "fake", "delay of pods is not possible on fake nodes"),
        ({"delay": "pod:a"}, "process", ""),
        ({"drop": {"target": "pod:a", "peers": "pod:b"}}, "process", "use the runtime oci"),
        ({"kill": "pod:a,node-1"}, "oci", "use a separate fault for each"),
        ({"drop": {"target": "node-any", "peers": "pod:a"}}, "oci", ""),
        ({"drop": {"target": "pod:a", "peers": "apiserver-all"}}, "oci", ""),
        ({"drop": {"target": "pod:a", "peers": "apiserver-2"}}, "oci", "use apiserver-all"),
    ],
)
def test_what_a_runtime_cannot_do_is_refused_with_a_remedy(step, runtime, words):
    reason = why_not(parse_step(step), runtime, 3)
    assert words in reason
    assert bool(reason) == bool(words)


@pytest.mark.parametrize("container_id", ["containerd://", "containerd://0", "a://:"])
def test_a_forged_container_id_finds_no_process(container_id, tmp_path):
    status = {"name": "main", "containerID": container_id, "state": {"running": {}}}
    (forged,) = PodInfo.of([{**pod(1, "db"), "status": {"containerStatuses": [status]}}])
    assert ProcessTable(tmp_path, "cri").containers_of(forged) == []
