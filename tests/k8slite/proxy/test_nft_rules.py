"""Services as elements of nftables maps: minimal updates, in an order that the kernel accepts."""

from __future__ import annotations

from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from k8slite.proxy.modes.nftables.rules import Items, RulesetBuilder, changes
from k8slite.proxy.modes.nftables.wire import FAMILIES
from k8slite.proxy.table import TableBuilder
from tests.k8slite.proxy.objects import endpoint, endpoint_slice, service
from tests.k8slite.proxy.test_rules import PODS, keep, services_of, slices_of, world

IPV4 = FAMILIES["IPv4"]


def told(old: Items, new: Items, items: Any = None) -> list[str]:
    return [message.what for message in changes(IPV4, old, new, items)]


def test_an_endpoint_is_an_element() -> None:
    """No chain changes, so the kernel need not validate all rules again."""
    services = [service(f"s{i}", f"10.96.1.{i}") for i in range(100)]
    slices = [endpoint_slice(endpoint(f"10.244.1.{i}"), name=f"s{i}") for i in range(100)]
    builder, tables = RulesetBuilder(PODS), TableBuilder("node-1")
    before = builder.build(tables.build(services, slices))
    assert told(before, before) == []
    slices[7] = endpoint_slice(endpoint("10.244.2.2"), name="s7")
    after = builder.build(tables.build(services, slices))
    assert told(before, after, builder.touched) == [
        "1 elements of hairpin",
        "1 elements of service-endpoints",
        "1 elements of hairpin",
        "1 elements of service-endpoints",
    ]
    last = builder.build(tables.build(services, slices[:-1]))
    assert told(after, last, builder.touched) == [
        "1 elements of hairpin",
        "1 elements of service-endpoints",
        "1 elements of service-ips",
        "1 elements of no-endpoint-services",
    ]


def test_the_first_has_an_address_that_two_want() -> None:
    both = [service(name, ip, externalIPs=["192.0.2.1"]) for name, ip in (("a", "1"), ("b", "2"))]
    for number, one in enumerate(both):
        one["spec"]["clusterIP"], one["spec"]["clusterIPs"] = "", [f"10.96.0.{number}"]
    slices = [endpoint_slice(endpoint(f"10.244.1.{i}"), name=name) for i, name in enumerate("ab")]
    builder, tables = RulesetBuilder(PODS), TableBuilder("node-1")
    assert b"default/a:http" in _owner(builder.build(tables.build(both, slices)))
    assert b"default/b:http" in _owner(builder.build(tables.build(both[1:], slices)))
    assert b"default/b:http" in _owner(builder.build(tables.build(both, slices)))
    assert b"default/a:http" in _owner(builder.build(tables.build(both[:1], slices)))


def _owner(items: Items) -> bytes:
    (found,) = [
        value[0]
        for (_, name, key), value in items.items()
        if name == "service-ips" and key.startswith(bytes([192, 0, 2, 1]))
    ]
    return found


@settings(max_examples=200)
@given(st.lists(st.tuples(services_of, slices_of), min_size=1, max_size=4))
def test_a_builder_remembers_nothing_wrong(worlds: list[Any]) -> None:
    builder, tables = RulesetBuilder(PODS), TableBuilder("node-1")
    made: list[Any] = []
    ends: list[Any] = []
    written: Items = {}
    for services, slices in worlds:
        new_made, new_ends = world(services, slices)
        made, ends = keep(made, new_made), keep(ends, new_ends)
        table = tables.build(made, ends)
        wanted = builder.build(table)
        assert wanted == RulesetBuilder(PODS, "IPv4").build(table)
        assert told(written, wanted) == told(written, wanted, builder.touched)
        written = wanted
