"""`k8slite chaos search` on a simulated control plane, and the merging of shards."""

import json
import re
import shutil
import tarfile
from pathlib import Path

import attrs
import pytest

from k8slite.cli.main import main
from k8slite.lab.experiments.experiment import Experiment
from k8slite.lab.journal import Note
from k8slite.lab.journal.verdict import Result
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.tools.search import loop
from k8slite.lab.tools.search.directory import read_part, save_part
from k8slite.lab.tools.search.results import Part
from k8slite.lab.tools.search.shrinker import Failure
from netsim.life import CURRENT_LIFE
from raftkv.mvcc.store import Store
from tests.k8slite.lab.tools.search.models import VirtualWorkers, in_order, trial, trials

SCENARIO = """\
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: ours}
spec:
  parameters: {rate: 10, password: none}
  description: $(params.password)
  cluster: {nodes: 0, fast: true}
  load: [{store: {rate: $(params.rate)}}]
  expect: [{writeGap: 1ms}]
"""


@pytest.fixture
def chaos(tmp_path, capsys, monkeypatch):
    """Runs a command of `k8slite chaos`, and gives its exit code and output."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "ours.yaml").write_text(SCENARIO)

    def call(*words):
        code = main(["chaos", *" ".join(words).split()])
        printed = capsys.readouterr()
        return code, json.loads(printed.out) if "-o json" in words else printed.out + printed.err

    return call


@pytest.fixture
def modelled(monkeypatch):
    """Trials are not run, and fail if the function in the list says so."""
    fails = [lambda planned: False]

    def run_one(planned):
        made = trial(planned.schedule, fails[0](planned), planned.number)
        return attrs.evolve(made, seed=planned.seed, pods=())

    monkeypatch.setattr(
        loop, "TrialWorkers", lambda _, least, *rest: VirtualWorkers(run_one, least)
    )
    monkeypatch.setattr(loop.Search, "_write_run", lambda search: None)
    monkeypatch.setattr("k8slite.lab.worlds.simulation.world.warm_up", lambda: None)
    return fails


SEARCH = "search ours.yaml --simulate --seed 1"


@pytest.mark.long
@pytest.mark.slow
def test_it_finds_a_planted_bug_which_its_file_repeats_until_it_is_fixed(
    chaos, tmp_path, monkeypatch
):
    put_together = Store.put_together
    first_lives = {}

    def garble_after_a_restart(store, puts):
        life = CURRENT_LIFE.get()
        is_restarted = first_lives.setdefault(life.machine, life) is not life
        for key, (value, before) in puts.items():
            puts[key] = value + b" " * (is_restarted and b"key-" in key), before
        return put_together(store, puts)

    def run_after_a_note(experiment, report, listeners, series, run=Experiment.run):
        listeners[0](Note(0.0, "waiting: a real cluster can be slow to start"))
        return run(experiment, report, listeners, series)

    with monkeypatch.context() as planted:
        planted.setattr(Store, "put_together", garble_after_a_restart)
        flags = "--faults kill --report out --set rate=12 --set password=hunter-22"
        with monkeypatch.context() as slow:
            slow.setattr(Experiment, "run", run_after_a_note)
            code, found = chaos(SEARCH, flags, "-o json")
        assert (code, len(found["failure"]["faults"])) == (1, 1), found
        assert re.match("k8slite's control plane fails the check .* is killed", found["headline"])
        assert (
            found["command"] == "k8slite chaos run out/failure.yaml --simulate --set password=..."
        )
        assert not any(b"hunter-22" in e.read_bytes() for e in tmp_path.glob("out/**/*.*"))
        assert chaos("report out/failure")[0] == 1
        elsewhere = tmp_path / "elsewhere"
        elsewhere.mkdir()
        shutil.copy("out/failure.yaml", elsewhere)
        monkeypatch.chdir(elsewhere)
        assert read_scenario("failure.yaml").loads[0].rate == 12
        assert chaos("run failure.yaml --simulate")[0] == 1
    assert chaos("run failure.yaml --simulate")[0] == 0


@pytest.mark.long
def test_finding_nothing_says_what_was_covered_and_left_out(chaos, modelled):
    code, printed = chaos(SEARCH, "--trials 31 --for 10h")
    assert code == 0
    assert re.search(r"\nReport: .*report.html\nPASS ours: no failure in 31 trials\n", printed)
    for words in (
        "partition  leader",
        "corrupt, lose-disk: not selected by --faults",
        "writeGap in `expect`",
    ):
        assert words in printed


def test_a_failure_without_any_fault_is_reported_first(chaos, modelled):
    modelled[0] = lambda planned: True
    code, found = chaos(SEARCH, "-o json")
    assert (code, found["trials"], found["failure"]["faults"]) == (1, [], [])
    assert "loses writes without any fault" in found["headline"]


@pytest.mark.long
def test_an_interrupted_search_continues_with_the_same_trials(chaos, modelled):
    def interrupt(planned):
        if planned.number == 4:
            raise KeyboardInterrupt
        return False

    whole = chaos(SEARCH, "--trials 6 --report whole", "-o json")[1]
    modelled[0] = interrupt
    assert chaos(SEARCH, "--trials 6 --report out")[0] == 130
    code, printed = chaos("report out")
    assert (code, "was interrupted" in printed) == (3, True)
    code, printed = chaos("search ours.yaml --simulate --seed 2 --report out")
    assert (code, "another scenario, seed or flags" in printed) == (2, True)
    numbers = []
    modelled[0] = lambda planned: bool(numbers.append(planned.number))
    continued = chaos("search ours.yaml --simulate --trials 6 --report out", "-o json")[1]
    assert (numbers, continued["trials"]) == ([4, 5, 6], whole["trials"])


def test_a_search_that_release_1_0_has_interrupted_continues(chaos, modelled, tmp_path):
    with tarfile.open(Path(__file__).with_name("interrupted-by-e677506a.tar.xz")) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(tmp_path)
    before = read_part(tmp_path / "old").trials
    code, found = chaos("search ours.yaml --simulate --trials 3 --report old", "-o json")
    assert (code, [each["number"] for each in found["trials"]]) == (0, [1, 2, 3])
    assert len(before) > 1
    assert read_part(tmp_path / "old").trials[: len(before)] == before


def test_trials_that_ran_at_once_are_continued_without_a_gap(chaos, modelled):
    def interrupt(planned):
        if planned.number == 8:
            raise KeyboardInterrupt
        return False

    modelled[0] = interrupt
    assert chaos(SEARCH, "--trials 9 --jobs 3 --report out")[0] == 130
    modelled[0] = lambda planned: False
    found = chaos(SEARCH, "--trials 9 --jobs 2 --report out", "-o json")[1]
    assert [each["number"] for each in found["trials"]] == [*range(1, 10)]
    assert [len(each["faults"]) for each in found["trials"][:3]] == [1, 2, 4]


def test_ctrl_c_while_shrinking_keeps_the_best_so_far(chaos, modelled, tmp_path):
    failures = []

    def fails(planned):
        if len(failures) == 2:
            raise KeyboardInterrupt
        faults = planned.schedule.faults
        is_bad = len(faults) >= (3 if failures else 6)
        failures.extend([len(faults)] * is_bad)
        return is_bad

    modelled[0] = fails
    code, found = chaos(SEARCH, "--report out", "-o json")
    assert (code, len(found["failure"]["faults"])) == (1, failures[1])
    assert failures[1] < failures[0]
    assert "may need fewer faults" in (tmp_path / "out/failure.yaml").read_text().replace("\n#", "")


@pytest.mark.long
def test_shards_are_disjoint_and_merge_into_one_verdict(chaos, modelled, tmp_path):
    for shard in (1, 3):
        assert chaos(SEARCH, f"--trials 2 --shard {shard}/3 --report out/{shard}")[0] == 0
    code, printed = chaos("report out")
    assert (code, "of 3 shards, 2 is missing" in printed) == (3, True)
    chaos(SEARCH, "--trials 2 --shard 2/3 --report out/2")
    code, merged = chaos("report out/3 out/1 out/2 --report all", "-o json")
    assert (code, [each["number"] for each in merged["trials"]]) == (0, [1, 2, 3, 4, 5, 6])
    assert len({each["seed"] for each in merged["trials"]}) == 6
    assert 'tests="7"' in (tmp_path / "all/junit.xml").read_text()
    modelled[0] = lambda planned: in_order(planned.schedule, (["kill", "pause"], ["leader"]))
    chaos(SEARCH, "--shard 2/3 --report out/2")
    code, printed = chaos("report out")
    assert (code, "chaos run out/2/failure.yaml --simulate" in printed) == (1, True)
    chaos("search ours.yaml --simulate --seed 7 --shard 2/3 --report other")
    code, printed = chaos("report out/1 other")
    assert (code, "not shards of the same search" in printed) == (2, True)


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
def test_seeds_are_sharded_too(chaos, tmp_path):
    (tmp_path / "ours.yaml").write_text(SCENARIO.replace("1ms", "1s") + "  steps: [{wait: 1s}]")
    assert chaos("run ours.yaml --simulate --seeds 4:7 --shard 2/2 --report out/2")[0] == 0
    assert chaos("report out")[0] == 3
    assert chaos("run ours.yaml --simulate --seeds 4:7 --shard 1/2 --report out/1")[0] == 0
    code, merged = chaos("report out", "-o json")
    assert (code, [each["seed"] for each in merged["trials"]]) == (0, [4, 5, 6])


@pytest.mark.parametrize(("unclear", "code"), [(2, 0), (3, 3)])
def test_a_search_is_inconclusive_if_most_trials_are(unclear, code, chaos, tmp_path):
    ran = trials(0, 4)
    ran[:unclear] = [attrs.evolve(each, result=Result.INCONCLUSIVE) for each in ran[:unclear]]
    save_part(Part(name="x", identity="", trials=tuple(ran), is_finished=True), tmp_path)
    got, found = chaos("report .", "-o json")
    assert got == code
    assert sum(n for roles in found["covered"].values() for n in roles.values()) == sum(
        len(each.seen) for each in ran[unclear:]
    )


def test_the_state_is_read_as_it_was_saved_and_damage_is_named(chaos, tmp_path):
    ran = trials(0, 5)
    failed = trial(ran[-1].schedule, True)
    part = Part(
        name="x", identity="", trials=tuple(ran), failure=Failure(failed, failed, (failed,))
    )
    save_part(part, tmp_path)
    assert read_part(tmp_path) == part
    text = (tmp_path / "search.json").read_text()
    for damaged, words in [
        (text[:200], "is damaged"),
        (text.replace('"number":1', '"number":"x"'), "is damaged"),
        (text.replace('"version":3', '"version":4'), "use a newer k8slite"),
    ]:
        (tmp_path / "search.json").write_text(damaged)
        code, printed = chaos("report .")
        assert (code, words in printed) == (2, True)


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ("--faults kil", "did you mean 'kill'"),
        ("--faults corrupt", "none of these faults is possible"),
        ("--report ours.yaml", "--report"),
        ("--report mine", "is not from k8slite"),
    ],
)
def test_mistakes_are_refused_before_the_first_trial(flags, words, chaos, tmp_path):
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine/failure.yaml").write_text("my own")
    code, printed = chaos(SEARCH, flags)
    assert (code, words in printed) == (2, True), printed
    assert (tmp_path / "mine/failure.yaml").read_text() == "my own"


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ("{extends: nowhere.yaml}", "nowhere.yaml cannot be read"),
        ("{extends: own.yaml}", "extends no other"),
        ("{extends: ours.yaml, setup: []}", "belongs into the file that this one extends"),
        ("{extends: leader-kill, steps: [{kill: 'leader:db'}]}", "unknown application"),
    ],
)
def test_mistakes_of_extends_are_named(spec, words, chaos, tmp_path):
    (tmp_path / "own.yaml").write_text(f"apiVersion: k8slite.io/v1\nkind: Scenario\nspec: {spec}")
    code, printed = chaos("run own.yaml --simulate --dry-run")
    assert (code, words in printed) == (2, True), printed
