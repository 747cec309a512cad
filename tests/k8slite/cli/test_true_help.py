"""Compares what the help says with what the code does."""

import os
import random
import re

import attrs
import pytest

from k8slite.cli.chaos_faults import fault_of
from k8slite.cli.command import parser
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.grammar.fields import Invalid
from k8slite.kubelet.images.logins import login_sources
from k8slite.lab.faults import pods
from k8slite.lab.faults.values import Platform, resolve
from k8slite.lab.faults.vocabulary import FAULTS, make_fault
from k8slite.lab.journal.leadership.elections import failover_limit
from k8slite.lab.targets import notation
from k8slite.lab.targets.apps import OTHER_SELECTIONS, SELECTIONS
from k8slite.lab.targets.resolution import NoTarget, Process, Snapshot
from tests.parsers import parsers_below

CLUSTER = Snapshot(
    tuple(
        Process(each.name, each.role, each.node, "local-a", leading=each.number == 1)
        for each in components(ClusterSpec(runtime="oci", proxy="iptables"))
    ),
    address_holders={"endpoint": ["node-1"], "10.0.0.9": ["node-2"]},
)


@pytest.fixture(scope="module")
def commands():
    return {each.prog.partition(" ")[2]: each for each in parsers_below(parser("chaos"))}


def help_of(command, flag):
    return command._option_string_actions[flag].help


def first_column(text):
    cells = re.findall(r"^  (\S.*?)  ", text, re.MULTILINE)
    return [word for cell in cells for word in cell.split(", ")]


def offered_targets(command):
    """Leave out the targets of scenarios, and the node names that CLUSTER lacks."""
    return set(first_column(command.epilog.split("\n\n")[0])) - {"kind-worker", "host:big"}


def accepts(kind, target):
    try:
        fault = make_fault(kind, target=target, **FAULTS[kind].example)
        if not fault.aims_at_pods:
            resolve(fault, CLUSTER, random.Random(0))
    except (Invalid, NoTarget):
        return False
    return not (fault.why_not(Platform("processes", 3)) or pods.why_not(fault, "oci", 3))


@pytest.mark.parametrize("kind", [k for k in FAULTS if "target" in attrs.fields_dict(FAULTS[k])])
def test_a_fault_offers_exactly_the_targets_that_it_accepts(commands, kind):
    command = commands[f"chaos {kind}"]
    accepted = {each for each in offered_targets(commands["chaos kill"]) if accepts(kind, each)}
    assert offered_targets(command) == accepted
    (target,) = (action for action in command._actions if action.dest == "fault_target")
    assert ("nodes" in target.help) == ("node-1" in accepted)
    assert ("components" in target.help) == ("apiserver-2" in accepted)


def test_the_full_target_syntax_has_every_role_and_selection(commands):
    text = commands["chaos kill"].epilog
    wanted = [f"{role}-" for role in notation._ROLES]
    wanted += [str(notation.Role(role, "leader")) for role in notation._ELECTED]
    wanted += [f"raft-{which}" for which in notation._BY_ELECTION]
    wanted += [f"-{which}" for which in notation._BY_NUMBER]
    wanted += [f" {prefix}:" for prefix in (*SELECTIONS, *OTHER_SELECTIONS)]
    assert [word for word in wanted if word not in text] == []


def test_delay_has_the_default_directions_that_its_help_names(commands):
    delay = commands["chaos delay"]
    pod = fault_of(delay.parse_args(["pod:default/a"])).direction
    node = fault_of(delay.parse_args(["node-1"])).direction
    assert f"(default: {pod} for pods, otherwise {node})" in help_of(delay, "--direction")


def test_the_failover_limit_follows_the_formula_in_the_help(commands):
    formula = "Lease's duration plus the longest of that duration, 10s and five retry periods"
    assert formula in help_of(commands["chaos leader"], "--max-failover")
    for lease, retry in ((15, 2), (4, 1), (15, 7)):
        assert failover_limit(lease, retry) == lease + max(lease, 10, 5 * retry)


def test_pull_lists_the_logins_in_the_order_in_which_they_are_tried(commands, monkeypatch):
    text = commands["image pull"].description
    for variable in re.findall(r"\$(\w+)", text):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("XDG_RUNTIME_DIR", "$XDG_RUNTIME_DIR")
    assert tuple(map(os.path.expanduser, first_column(text))) == login_sources()
