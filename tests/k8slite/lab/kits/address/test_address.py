"""The `address` check, on journals that say who held an address at each moment."""

import random

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers.table import EXPECTATION
from k8slite.lab.journal import End, FaultEnded, FaultStarted, Journal, Phase, Run
from k8slite.lab.journal.address_records import AddressHolders, AddressProbe, AddressPrograms
from k8slite.lab.journal.traits import PAUSES, FaultTraits, Trait
from k8slite.lab.kits.address.checks import VirtualAddress
from k8slite.lab.kits.address.observer import may_add_addresses

IP = "10.89.0.100"
END = 60.0


def held(t, *nodes, hidden=(), cached=None):
    rivals = nodes if len(nodes) > 1 else ()
    cached = "".join(nodes[:1]) if cached is None else cached
    return AddressHolders(t, IP, (*nodes, *hidden), nodes, rivals, cached)


def fault(start, stop, traits, *targets, number=1):
    return [
        FaultTraits.of(start, number, traits),
        FaultStarted(start, number, "fault", "a fault", targets),
        FaultEnded(stop, number),
    ]


def check(*records, down=(), unobserved=(0, 0), **options):
    """`down` has the start and stop of each outage, and the nodes that could have served."""
    entry = VirtualAddress(**{"max_gap": 10.0, **options})
    probes = []
    for t in (tick / 4 for tick in range(int(4 * END))):
        failed = [nodes for start, stop, nodes in down if start <= t < stop]
        if not unobserved[0] < t < unobserved[1]:
            probes.append(AddressProbe(t, entry.probed, IP, "refused" * len(failed), *failed))
    random.Random(0).shuffle(probes)  # a probe is recorded when it ends
    phases = Run(), Phase(1.0, "steps"), Phase(50.0, "recovery")
    return entry.check(Journal([*phases, held(0.0, "a"), *records, *probes, End(END)]))


def outcome(made):
    causes = (
        [str(diagnosis.cause) for diagnosis in made.violation.diagnoses] if made.violation else []
    )
    return str(made.result), *causes, *(measured.value for measured in made.measurements)


def test_a_quick_takeover_passes_and_names_the_holders():
    made = check(held(10.0), held(13.0, "b"), down=[(10, 13, ["b"])])
    assert outcome(made) == ("pass", 3, 0)
    assert made.text == f"{IP} was held by a, then nobody, then b"


@pytest.mark.parametrize(
    ("states", "working", "cause"),
    [
        ([held(10.0), held(30.0, "b")], ["b"], "noHolder"),
        ([held(10.0, hidden=["a"]), held(30.0, "b")], ["b"], "noHolder"),
        ([], ["b"], "holderWithoutApiServer"),
        ([], ["a", "b"], "holderNotServing"),
        ([held(10.0), held(13.0, "b", cached="a"), held(30.0, "b")], ["b"], "staleArpCache"),
    ],
)
def test_a_long_gap_fails_with_the_cause_that_lasted_longest(states, working, cause):
    assert outcome(check(*states, down=[(10, 30, working)])) == ("fail", cause, 20, 0)


def test_only_the_endpoint_has_an_api_server_to_blame():
    made = check(down=[(10, 30, ["b"])], at=f"{IP}:80")
    assert outcome(made) == ("fail", "holderNotServing", 20, 0)


def test_a_gap_counts_only_while_some_node_could_have_served():
    assert outcome(check(down=[(10, 40, []), (40, 45, ["b"])])) == ("pass", 5, 0)


def test_an_excused_time_does_not_split_a_gap():
    made = check(down=[(10, 17, ["b"]), (17, 30, []), (30, 37, ["b"])])
    assert outcome(made) == ("fail", "holderWithoutApiServer", 14, 0)


def test_a_stalled_observer_does_not_lengthen_a_gap():
    assert outcome(check(down=[(10, 10.25, ["b"])], unobserved=(10, 30))) == ("inconclusive", 1, 0)


def test_a_stalled_observer_does_not_shorten_a_gap_that_it_saw_on_both_sides():
    made = check(down=[(10, 30, ["b"])], unobserved=(11, 29))
    assert outcome(made) == ("fail", "holderWithoutApiServer", 20, 0)


def test_a_gap_lasts_until_a_waiting_request_is_answered():
    late = AddressProbe(18.9, "endpoint", IP, seconds=1.6)
    assert outcome(check(late, down=[(10, 19, ["b"])]))[::2] == ("fail", pytest.approx(10.5))


@pytest.mark.parametrize(
    ("unobserved", "result"),
    [
        ((10, 12), "pass"),
        ((10, 13), "inconclusive"),
        ((40, END), "inconclusive"),
        ((52, END), "pass"),
    ],
)
def test_a_pass_needs_probes_throughout_the_steps(unobserved, result):
    assert check(unobserved=unobserved).result == result


def test_an_address_that_serves_without_a_holder_does_not_pass():
    assert check(held(10.0)).result == "inconclusive"


def test_a_partition_that_arp_crosses_proves_nothing():
    leaky = held(-1.0, "a")._replace(leaks_arp=True)
    assert check(leaky).result == "pass"
    made = check(leaky, *fault(10.0, 20.0, Trait.CUTS_LINKS, "a"), held(12.0, "a", "b"))
    assert made.result == "inconclusive"
    assert "ARP crossed the partition" in made.text


def test_two_holders_fail_although_the_address_serves():
    made = check(held(10.0, "a", "b"), held(12.0, "b", "c"), held(14.0, "c"))
    assert outcome(made) == ("fail", "splitBrain", 0, 4)


def test_holders_on_opposite_sides_of_a_partition_are_excused():
    assert outcome(check(held(10.0, "b", hidden=["a"]), held(40.0, "b"))) == ("pass", 0, 0)


@pytest.mark.parametrize(
    ("paused", "let_go", "expected"),
    [
        ("a", 31.0, ("pass", 0, 1)),
        ("a", 40.0, ("fail", "holderResumed", 0, 10)),
        ("c", 31.0, ("fail", "splitBrain", 0, 16)),
        ("pod/kube-system/vip-a", 31.0, ("fail", "addressLeftBehind", 0, 16)),
    ],
)
def test_only_a_paused_holders_overlap_counts_from_its_waking(paused, let_go, expected):
    states = held(15.0, "a", "b"), held(let_go, "b")
    assert outcome(check(*fault(10.0, 30.0, PAUSES, paused), *states)) == expected


PROGRAMS = [AddressPrograms(0.5, {"net/vip-a": "a", "net/vip-b": "b"})]
CUT = fault(10.0, 20.0, Trait.CUTS_LINKS, "a", number=2)


@pytest.mark.parametrize(
    ("pod", "killed_at", "others", "cause"),
    [
        ("net/vip-a", 17.0, PROGRAMS, "addressLeftBehind"),
        ("net/vip-a", 17.0, [*PROGRAMS, *CUT], "addressLeftBehind"),
        ("net/vip-a", 3.0, [*PROGRAMS, *CUT], "splitBrain"),
        ("net/vip-b", 17.0, PROGRAMS, "splitBrain"),
        ("shop/web", 17.0, PROGRAMS, "splitBrain"),
        ("shop/web", 3.0, CUT, "splitBrain"),
        ("shop/web", 17.0, CUT, "splitBrain"),
    ],
)
def test_only_a_fault_that_hit_the_holders_program_explains_two_holders(
    pod, killed_at, others, cause
):
    kill = fault(killed_at, killed_at + 1, Trait.CRASHES, f"pod/{pod}")
    assert outcome(check(*kill, *others, held(20.0, "a", "b"), held(30.0, "b")))[1] == cause


def test_the_pause_of_a_node_that_took_the_address_only_later_is_not_blamed():
    made = check(*fault(3.0, 4.0, PAUSES, "b"), held(20.0, "a", "b"), held(30.0, "b"))
    assert outcome(made)[1] == "splitBrain"


@pytest.mark.parametrize(
    ("is_on_host", "context", "expected"),
    [
        (True, {"capabilities": {"add": ["NET_ADMIN"]}}, True),
        (True, {"privileged": True}, True),
        (True, {}, False),
        (False, {"privileged": True}, False),
    ],
)
def test_only_a_pod_that_administers_its_nodes_network_may_add_addresses(
    is_on_host, context, expected
):
    spec = {"hostNetwork": is_on_host, "containers": [{"securityContext": context}]}
    assert may_add_addresses({"spec": spec}) == expected


@pytest.mark.parametrize(
    "ending",
    [
        {"down": [(58, END, ["b"])]},
        {"down": [(58.5, 59, ["b"])]},
        {"states": [held(59.0, "a", "b")]},
        {"states": [held(59.0, "a", hidden=["b"])]},
    ],
)
def test_the_end_needs_one_holder_that_serves_whatever_the_limits(ending):
    made = check(*ending.get("states", ()), down=ending.get("down", ()), window="before")
    assert made.result == "fail"
    assert "at the end" in made.text
    assert not made.timed


def test_a_window_limits_what_is_measured():
    records = *fault(10.0, 20.0, Trait.STOPS, "a"), held(12.0, "a", "b"), held(21.0, "b")
    assert outcome(check(*records, down=[(10, 25, ["b"])], window="after")) == ("pass", 5, 1)


def test_an_address_that_nothing_could_serve_or_nobody_observed_does_not_pass():
    assert check(down=[(10, END, [])]).result == "inconclusive"
    assert check(unobserved=(-1, END)).result == "inconclusive"


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        ("fd00::1", "only IPv4"),
        ("example.com", "must be `endpoint` or an IPv4 address"),
        ("10.0.0.1:0", "from 1 to 65535"),
        ({"path": "/"}, "needs an address with a port"),
    ],
)
def test_a_bad_address_is_refused(entry, words):
    with pytest.raises(Invalid, match=words):
        EXPECTATION.read({"address": entry})
