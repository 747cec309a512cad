"""All flags, files and functions read durations by one grammar."""

import argparse
import math
import re
from datetime import timedelta

import pytest

from k8slite.cli.command import parser
from k8slite.grammar.fields import DURATION
from k8slite.lab.faults.options import loosely, options_of
from k8slite.lab.faults.vocabulary import FAULTS, make_fault
from raftkv.base.cli.parser import whole_units
from raftkv.base.duration import parse_seconds, seconds_of
from raftkv.cli.command import build_parser

WITH_UNITS = {
    "20s": 20, "1.5m": 90, "1m30s": 90, "2h": 7200, "1h30m": 5400, "250ms": 0.25, ".5s": 0.5,
    "2d": 172_800, "1d12h": 129_600, "1500us": 0.0015, "0s": 0, timedelta(minutes=2): 120,
}  # fmt: skip
WRONG = ["", "x", "-1s", "-5m", "1 s", "nan", "s", "d", "1s1d", "ten minutes", -1, None]
READ_LATER = {"wait --timeout", "up --etcd-compaction-interval", "operator --settle"}
READ_LATER |= {"operator --patience"}


@pytest.mark.parametrize(("given", "seconds"), WITH_UNITS.items())
def test_flags_files_and_functions_agree(given, seconds):
    assert seconds_of(given) == DURATION.read(given) == seconds
    assert make_fault("pause", target="node-1", seconds=given).seconds == seconds
    assert isinstance(given, timedelta) or re.search(DURATION.schema["pattern"], given)


def test_a_bare_number_has_the_unit_of_its_flag():
    assert [seconds_of(each) for each in ("20", "0", "1e3", 1.5)] == [20, 0, 1000, 1.5]
    assert seconds_of("2", unit="h") == 7200
    assert [whole_units("ms")(each) for each in ("100", "100ms", "1.1s")] == [100, 100, 1100]
    with pytest.raises(argparse.ArgumentTypeError, match="not a multiple of 1s"):
        whole_units("s")("1500ms")


@pytest.mark.parametrize("wrong", [*WRONG, "inf", math.inf])
def test_what_is_no_duration_is_refused(wrong):
    with pytest.raises(ValueError, match="is not a duration"):
        seconds_of(wrong)
    with pytest.raises(ValueError, match="duration"):
        DURATION.read(wrong)


def test_a_limit_can_be_endless():
    assert (parse_seconds("inf"), parse_seconds("1m30s")) == (math.inf, 90)


def commands_of(name, command):
    """Yield the name and parser of each runnable command, even if the help does not list it."""
    if deferred := command.get_default("full_parser"):
        command = deferred()
    groups = [a for a in command._actions if isinstance(a, argparse._SubParsersAction)]
    if not groups:
        yield name, command
    for group in groups:
        for word, child in group.choices.items():
            if child.prog.endswith(f" {word}"):  # else it is an alias
                yield from commands_of(word, child)


def flags_of_times():
    for program in (parser(), build_parser()):
        for name, command in commands_of(program.prog, program):
            for action in command._actions:
                named = re.search("seconds|timeout|ttl|interval", action.dest) and action.nargs != 0
                if named or action.metavar in ("TIME", "SECONDS", "MS"):
                    yield name, (action.option_strings or [action.dest])[-1], action


def test_every_flag_of_a_time_takes_several_units():
    """`0m1s` is within the range of nearly all of them, and `0m0.1s` within that of the others."""
    seen = 0
    for command, flag, action in flags_of_times():
        seen += 1
        if action.type:
            assert accepts(action.type, "0m1s", "1s") or accepts(action.type, "0m0.1s", "100ms"), (
                f"{command} {flag}"
            )
        elif command in FAULTS:
            option = next(each for each in options_of(FAULTS[command]) if each.flag == flag)
            assert option.type.read(loosely(option, "0m1s")) == 1, f"{command} {flag}"
        else:
            assert f"{command} {flag}" in READ_LATER
    assert seen > 60


def accepts(read, text, same):
    try:
        return read(text) == read(same)
    except (ValueError, argparse.ArgumentTypeError):
        return False


def test_flags_that_their_commands_read(capsys, tmp_path, monkeypatch):
    from k8slite.cli.command import main
    from k8slite.cluster.store.etcd import compaction_seconds
    from k8slite.lab.kits.operator.explorer.subject import OperatorSpec

    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path))
    assert main(["wait", "--timeout", "0m0.01s"]) == 1  # there is no cluster, but the flag is good
    assert main(["wait", "--timeout", "soon"]) == 2
    assert "--timeout: 'soon' is not a duration" in capsys.readouterr().err
    assert compaction_seconds(argparse.Namespace(etcd_compaction_interval="1d1m")) == 86_460
    times = [each for each in options_of(OperatorSpec) if each.key in ("settle", "patience")]
    assert [each.type.read(loosely(each, "1m30s")) for each in times] == [90, 90]
