"""A whole search on a model application that has points and a task of maintenance."""

import itertools
import json
import math
import re
import shutil
import tarfile
from pathlib import Path

import attrs
import pytest
import yaml

from bench.search_coverage import Crashes
from k8slite.cli.main import main
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.path_patterns import masked, matches
from k8slite.lab.faults.points import Point, SeenPoint
from k8slite.lab.journal.verdict import Result
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.tools.search import directory, loop, subject
from k8slite.lab.tools.search.loop import Progress
from k8slite.lab.tools.search.planned_fault import Seen, Stage
from k8slite.lab.tools.search.run import plan_search
from k8slite.lab.tools.search.run_summary import TraceResult
from k8slite.lab.tools.search.terminal import summary
from k8slite.lab.tools.search.trials import NOT_RECOVERED, Use, ViolationKind
from tests.k8slite.lab.tools.search.models import VirtualWorkers, trial

HEADER = "apiVersion: k8slite.io/v1\nkind: Scenario\n"
BASE = f"""{HEADER}spec:
  parameters: {{password: none}}
  plugins: [plugin.py]
  cluster: {{runtime: process, allowEgress: true}}
  setup: [{{run: install the database}}]
  apps: [{{name: db, pods: default/app=db, maintenance: [{{name: compact, exec: compact}}]}}]
  expect: [{{writeGap: 1ms}}, {{command: {{run: PASSWORD=$(params.password) login}}}}]
"""
PLUGIN = """
from k8slite.experiments import ScriptedFault

class Flood(ScriptedFault):
    kind = "flood"

    async def act(self, context):
        yield
"""
SERVING = {Point("write", "/d/log.#", following="sync"): 300, Point("sync", "/d/log.#"): 300}
POINTS = {
    Stage.FIRST_START: {Point("create", "/d/id"): 1},
    Stage.LOAD: {Point("create", "/d/log.#"): 2, Point("create", "/d/log.fe"): 1},
    Stage.RECOVERY: {Point("truncate", "/d/log.#"): 1},
    Stage.TASK: {Point("delete", "/d/db"): 1, Point("rename", "/d/db.new", "/d/db"): 1},
}


def played(planned, breaks):
    faults, surveys, tasks = planned.schedule.faults, [], []
    for each in faults:
        if each.kind == "trace":
            points = (SeenPoint(*pair) for pair in (SERVING | POINTS.get(each.stage, {})).items())
            surveys.append(TraceResult("db", each.moment.occasion, each.hold + 1, tuple(points)))
        if task := (each.prerequisite or each).task:
            tasks.append(("db", task, 1.0))
    done = trial(planned.schedule, any(map(breaks, faults)), planned.number)
    return attrs.evolve(done, pods=(("db", 1),), traced=tuple(surveys), tasks=tuple(tasks))


@pytest.fixture
def search(tmp_path, monkeypatch):
    (tmp_path / "repository").mkdir()
    monkeypatch.chdir(tmp_path / "repository")
    Path("plugin.py").write_text(PLUGIN)
    Path("base.yaml").write_text(BASE)
    Path("app.yaml").write_text(
        HEADER + "spec: {extends: base.yaml, parameters: {password: hunter-22}}"
    )
    monkeypatch.setattr(loop.Search, "_write_run", lambda search: None)

    def run(
        breaks=lambda fault: False, trials=26, change=lambda done: done, file="app.yaml", **options
    ):
        workers = VirtualWorkers(lambda planned: change(played(planned, breaks)))
        monkeypatch.setattr(loop, "TrialWorkers", lambda *_: workers)
        options = {"faults": ["kill", "io-error", "evict"], "jobs": 2, "report": "out", **options}
        planned = plan_search(file, seed=1, **options)
        return planned.run(math.inf, math.inf, trials, Progress())

    return run


def kills_at(*calls):
    return lambda fault: fault.kind == "kill" and fault.point and fault.point.call in calls


@pytest.mark.long
def test_all_points_are_tried_and_each_trial_is_a_scenario(search):
    result = search()
    assert "crashed db at 7 of its 7 crash points." in summary(result)
    assert set(result.covered()) == {"kill", "io-error", "evict", "compact"}
    for each in result.trials:
        assert read_scenario(f"out/trials/{each.number}.yaml").steps == each.schedule.steps()
    assert directory.read_part(Path("out")) == result.parts[0]


@pytest.mark.long
def test_each_point_of_the_first_start_gets_a_crash_before_any_gets_more(search, monkeypatch):
    calls = ("create", "write", "sync", "delete")
    monkeypatch.setitem(POINTS, Stage.FIRST_START, {Point(call, "/d/id"): 1 for call in calls})
    faults = [fault for each in search().trials for fault in each.schedule.faults]
    early = [(each.kind, each.point.call) for each in faults if each.stage is Stage.FIRST_START]
    assert sorted(early[:4]) == sorted(("kill", call) for call in calls)


def test_the_first_write_of_a_new_file_is_tried_before_its_other_points(search, monkeypatch):
    pairs = itertools.product(("write", "sync"), ("write", "sync", "create"))
    points = {Point(call, "/d/segment", following=before): 2 for call, before in pairs}
    monkeypatch.setitem(POINTS, Stage.LOAD, points)
    faults = (fault for each in search(trials=5).trials for fault in each.schedule.faults)
    first = next(each for each in faults if each.stage is Stage.LOAD)
    assert (first.kind, str(first.point)) == ("kill", "write /d/segment following create")


def test_files_stall_before_a_crash_at_a_point_that_requests_pass(search):
    result = search(lambda fault: fault.moment and fault.moment.stall, trials=6)
    (fault,) = (each.fault for each in read_scenario(result.file).steps if hasattr(each, "fault"))
    assert (fault.at.stall, fault.at.path) == (True, "/d/log.#")


@pytest.mark.long
def test_keep_going_searches_on_while_a_finding_gets_its_whole_timeout(search):
    def never_recovers(done):
        if not done.kinds:
            return done
        done = attrs.evolve(done, kinds=(ViolationKind(NOT_RECOVERED),))
        if done.schedule.short_wait:
            return attrs.evolve(done, result=Result.INCONCLUSIVE)
        return attrs.evolve(done, seconds=600 if len(done.schedule.faults) == 1 else 30)

    failure = search(kills_at("truncate"), change=never_recovers, keep_going=True).parts[0].failure
    assert failure.proof is failure.attempts[-1]
    # Other trials ended during that wait, so little of it counts as shrinking.
    assert failure.proof.elapsed < failure.proof.seconds / 2


def test_a_pass_says_what_it_covers_and_its_command_goes_on(search):
    first = search(trials=1)
    assert "  truncate /d/log.# (recovery)" in summary(first)
    words = "tried 0 of 12 crashes and 0 of 8 I/O errors"
    assert words in summary(first).splitlines()[-2]
    assert words in Path("out/junit.xml").read_text()
    assert "app.yaml --until-covered --report out" in first.to_json()["coverage"]["command"]
    assert (first.exit_code, search(trials=1, until_covered=True).exit_code) == (0, 3)
    last = search(trials=math.inf, until_covered=True)
    assert last.trials[0] == first.trials[0]
    assert last.headline.endswith("tried 14 of 14 crashes and 9 of 9 I/O errors at crash points")
    assert (last.exit_code, last.to_json()["coverage"]["complete"]) == (0, True)
    stages = [fault.stage for e in last.trials for fault in e.schedule.faults if fault.point]
    assert stages[20:] == [Stage.FIRST_START] * 3


def test_the_verdict_ends_a_merged_report(search, capsys):
    search(trials=1)
    assert main(["chaos", "report", "out", "--report", "merged"]) == 0
    *_, report, verdict, coverage, sequel = capsys.readouterr().out.splitlines()
    assert report == f"Report: {Path('merged/report.html').absolute()}"
    assert verdict == "PASS app: no failure in 1 trial"
    assert coverage.startswith("  note: tried 0 of 12 crashes")
    assert sequel.startswith("  to continue: k8slite chaos search app.yaml --until-covered")
    assert "<strong>no failure in 1 trial.</strong>" in Path("merged/report.html").read_text()


def unlike_paths(count):
    """Paths that look neither random nor like those of one family."""
    return [f"/{'m' * (1 + each // 20)}/{'n' * (1 + each % 20)}/db" for each in range(count)]


def aimed_faults(result, stage):
    faults = (fault for each in result.trials for fault in each.schedule.faults)
    return [each for each in faults if each.point and each.stage is stage]


@pytest.mark.long
def test_each_point_of_a_task_gets_a_crash_before_any_gets_more(search, monkeypatch):
    points = {Point("rename", path, "/d/db"): 1 for path in unlike_paths(16)}
    monkeypatch.setitem(POINTS, Stage.TASK, points)
    faults = aimed_faults(search(trials=math.inf, until_covered=True), Stage.TASK)
    assert {each.point for each in faults[: len(points)]} == set(points)


@pytest.mark.long
def test_points_that_only_a_fresh_application_passes_get_the_first_faults(search, monkeypatch):
    early = {Point("create", f"{path}.early"): 1 for path in unlike_paths(3)}
    others = {Point("create", path): 1 for path in unlike_paths(20)}
    monkeypatch.setitem(POINTS, Stage.TASK, early | others)

    def miss_late_ones(done):
        pairs = enumerate(zip(done.schedule.faults, done.seen, strict=True))
        seen = (attrs.evolve(e, took_effect=not (n and f.point in early)) for n, (f, e) in pairs)
        return attrs.evolve(done, seen=tuple(seen))

    result = search(until_covered=True, change=miss_late_ones, faults=["kill"], jobs=1)
    assert result.headline.endswith("tried 56 of 56 crashes and 0 of 0 I/O errors at crash points")
    missed = set()
    for each in (each for each in result.trials if each.schedule.faults[0].point):
        faults = each.schedule.faults
        assert not missed or faults[0].point in missed
        assert len(missed) < 2 or not any(fault.moment.is_after for fault in faults)
        missed.discard(faults[0].point)
        missed |= {e.point for e in faults[1:] if e.point in early and not e.moment.is_after}


def test_the_benchmark_waits_for_a_crash_at_each_point_outside_the_first_start(search):
    assert not Crashes.of(search(trials=1)).is_complete
    whole = Crashes.of(search(trials=math.inf, until_covered=True))
    assert (whole, whole.is_complete) == (Crashes(6, 6, 0, is_surveyed=True), True)


@pytest.mark.long
def test_a_page_with_300_points_opens_only_the_table_with_the_failure(search, monkeypatch):
    monkeypatch.setitem(POINTS, Stage.RECOVERY, {Point("create", e): 1 for e in unlike_paths(300)})
    search(kills_at("rename"))
    page = Path("out/report.html").read_text()
    assert re.search(r"recovery: crashed at \d+ of 300 points", page)
    assert re.findall(r"<details open[^>]*><summary>(\w+):", page) == ["compact"]


def test_stages_and_paths_can_be_left_out(search):
    result = search(until_covered=True, skip_stages=["first-start"], skip_paths=["log.*"])
    assert result
    assert {each["path"] for each in result.to_json()["points"]} == {"/d/db", "/d/db.new"}
    with pytest.raises(Invalid, match="did you mean 'recovery'"):
        search(skip_stages=["recover"])


def test_many_files_that_are_treated_alike_are_one_point(search, monkeypatch):
    paths = ["/d/keys/index", *(f"/d/keys/{'n' * length}.value" for length in range(1, 30))]
    monkeypatch.setitem(POINTS, Stage.TASK, {Point("delete", path): 1 for path in paths})
    points = search(trials=1).to_json()["points"]
    found = {each["path"]: each["files"] for each in points if each["call"] == "delete"}
    assert found == {"/d/keys/index": 1, "/d/keys/*.value": 29}


def test_the_trace_of_a_survey_is_no_cause(search):
    result = search(lambda fault: fault.kind == "trace" and fault.stage is Stage.RECOVERY)
    assert result.headline.startswith("db loses writes if the pod is killed.")
    assert "trace" not in Path(result.file).read_text()


def test_a_search_goes_on_if_its_traces_are_refused(search):
    def refuse(done):
        seen = (Seen(0, 0, False, "no ptrace"),) * len(done.seen)
        return attrs.evolve(done, traced=(), seen=seen) if done.traced else done

    result = search(trials=3, change=refuse)
    assert result.headline == "no failure in 3 trials"
    assert "crash points of db: no ptrace" in result.left_out


def test_a_search_goes_on_without_disks_if_the_machine_refuses_them(search, monkeypatch):
    workers = []

    def remember(self, schedule, known=(), start=VirtualWorkers.start):
        workers.append(self)
        start(self, schedule, known)

    def refuse(done):
        if workers[-1].disks:
            return attrs.evolve(
                done, result=Result.ERROR, lack_of_disks="no loop device", traced=()
            )
        return done

    monkeypatch.setattr(VirtualWorkers, "disks", True, raising=False)
    monkeypatch.setattr(VirtualWorkers, "start", remember)
    monkeypatch.setattr(subject._Abilities, "_allows", lambda *_: True)
    result = search(until_covered=True, change=refuse, faults=["kill", "power-loss"])
    assert result.headline.endswith("tried 14 of 14 crashes and 0 of 0 I/O errors at crash points")
    assert (result.exit_code, set(result.covered())) == (0, {"kill"})
    assert "power-loss: no loop device" in result.left_out


def test_a_search_that_release_1_1_has_interrupted_continues(search, assumed_containers):
    with tarfile.open(Path(__file__).with_name("interrupted-by-107bb467.tar.xz")) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall()
    before = directory.read_part(Path("old")).trials
    assert [(e.use, e.number) for e in before] == [
        (Use.BASELINE, 0),
        (Use.SURVEY, 1),
        (Use.TRIAL, 1),
    ]
    result = search(trials=3, file="log_service.yaml", report="old", faults=["kill", "io-error"])
    assert result.parts[0].trials[:3] == before
    assert (result.exit_code, [each.number for each in result.trials]) == (0, [1, 2, 3])


@pytest.mark.long
def test_keep_going_reports_each_failure_once_with_its_own_file(search):
    result = search(kills_at("delete", "rename", "truncate"), keep_going=True)
    occasions = sorted(each.failure.best.schedule.faults[0].stage for each in result.findings)
    assert occasions == [Stage.RECOVERY, Stage.TASK]
    assert sorted(map(str, Path("out").glob("*.yaml"))) == sorted(e.file for e in result.findings)
    cause = "it truncates log.* while it recovers from a kill"
    assert any(f"{cause}. This failed 5 of 5" in finding.headline for finding in result.findings)
    assert f"{cause}\n  note: this failed 5 of 5" in summary(result)


def test_the_file_of_a_failure_runs_beside_its_scenario_in_another_clone(search, tmp_path):
    result = search(lambda fault: fault.kind == "flood", faults=["flood"])
    assert result.headline.startswith("db loses writes if flood is injected.")
    assert result.command == "k8slite chaos run out/failure.yaml"
    assert json.dumps(result.to_json())
    assert not any(b"hunter-22" in each.read_bytes() for each in Path("out").glob("**/*.*"))
    clone = shutil.copytree(".", tmp_path / "clone")
    for file in (clone / "out/failure.yaml", shutil.copy("out/failure.yaml", clone)):
        scenario = read_scenario(file)
        assert Path(scenario.directory).resolve() == clone.resolve()
        assert scenario.expect == read_scenario("app.yaml").expect[1:]


def test_a_task_that_fails_without_a_fault_is_reported_first(search):
    def fail_tasks(done):
        failed = attrs.evolve(done, result=Result.INCONCLUSIVE, task_error="compact: not found")
        return failed if done.tasks else done

    result = search(change=fail_tasks, jobs=1)
    assert (result.exit_code, len(result.trials)) == (3, 0)
    assert result.headline.endswith("fails without any fault: compact: not found")


def test_two_searches_do_not_share_a_directory(search):
    Path("out").mkdir()
    with directory.locked(Path("out")), pytest.raises(Invalid, match="another search"):
        search()


def test_the_journals_of_trials_stay_within_their_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(directory, "JOURNALS_BYTES_MAX", 25)
    for number in range(5):
        directory.keep_journal(tmp_path, number, b"0123456789")
    assert len(list(tmp_path.glob("trials/*.jsonl"))) == 2


@pytest.mark.parametrize(
    ("path", "alike", "other"),
    [
        ("/d/log.1f", "/d/log.ab", "/d/log.new"),
        ("/d/db-0/00a1-0007.wal", "/d/db-2/00ff-0100.wal", "/d/db-0/00a1-0007.wal.tmp"),
        ("/d/segment_7", "/d/segment_120", "/d/index_7"),
        ("/d/a [1]\n#", "/d/a [2]\n#", "/d/a 1"),
    ],
)
def test_a_masked_path_matches_its_like_and_no_other(path, alike, other):
    assert [matches(masked(path), each) for each in (path, alike, other)] == [True, True, False]


@pytest.mark.parametrize("fast", [False, True])
def test_a_saved_failure_replays_on_its_kind_of_cluster_without_a_back_off(search, fast):
    result = search(lambda fault: fault.kind == "kill", parameters={"fast": True} if fast else {})
    saved = yaml.safe_load(Path(result.file).read_text())["spec"]
    assert saved["cluster"] == {"fast" if fast else "realistic": True}
    assert any("crash back-off" in each for each in result.left_out) is not fast
    replayed = read_scenario(result.file)
    assert (bool(replayed.cluster.fast), replayed.crash_back_off) == (fast, None if fast else False)
    assert not read_scenario(result.file, settings={"realistic": "true"}).cluster.fast
    assert read_scenario(result.file, settings={"fast": "true"}).cluster.fast
