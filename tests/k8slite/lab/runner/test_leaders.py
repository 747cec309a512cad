"""The leader of an application: as a target, in the journal, and in the verdict."""

from types import SimpleNamespace

import pytest
import trio

from k8slite.experiments import Invalid, run_scenario
from k8slite.lab.journal import (
    AppState,
    Call,
    ClientStarted,
    FaultEnded,
    FaultStarted,
    JournalWriter,
    LoadStarted,
    Step,
)
from k8slite.lab.journal.component_records import LeaseExpiry
from k8slite.lab.journal.work_records import LeaseUpdated, WorkWatched
from k8slite.lab.runner.observers.apps import AppObserver
from k8slite.lab.scenario.format import mapping_of, scenario_from
from tests.k8slite.lab.journals import judged

A, B, C = PODS = ("default/db-0", "default/db-1", "default/db-2")
APP = {"name": "db", "pods": "default/app=db", "leader": {"label": "role=primary"}}
LIMIT = [{"failover": {"of": "db", "max": "3s"}}]
CLIENTS = [
    LoadStarted(0, "db", "test", app="db"),
    *(ClientStarted(0, "db", str(n), pod) for n, pod in enumerate(PODS)),
]


def state(t, *leaders, unknown=(), earliest=None):
    return AppState(t, "db", PODS, leaders, unknown, earliest)


def fault(kind, start, end):
    return FaultStarted(start, 99, kind, kind, [A]), FaultEnded(end, 99)


def write(t, process):
    return Call(t, t + 0.01, "db", str(process), "add", "ok", 1, 2)


def verdict_on(*records):
    return judged(state(0, A), *records, expect=LIMIT)


def failovers(verdict):
    return [(f.old, f.new, round(f.total, 2)) for f in verdict.failovers if f.role == "db"]


def test_writes_on_the_side_of_a_deposed_leader_do_not_end_a_failover():
    split = [*fault("partition", 2, 9), state(4, A, B, earliest=3.5), state(10, B), *CLIENTS]
    verdict = verdict_on(*split, write(4.1, 0), write(6, 2))
    assert failovers(verdict) == [("db-0", "db-1", 4.01)]
    assert verdict.check("failover").result == "fail"
    assert "two at once 6s" in map(str, verdict.check("leader/db").measurements)
    assert verdict_on(*split, write(3.7, 2), write(4.2, 2)).check("failover").result == "pass"
    assert verdict_on(*split).check("failover").result == "fail"


def test_a_failover_after_which_nothing_is_written_has_no_duration():
    verdict = verdict_on(*fault("kill", 2, 9), state(4, B, earliest=3.5), *CLIENTS)
    (told,) = (each for each in verdict.to_json()["failovers"] if each["role"] == "db")
    assert (told["total"], [each["name"] for each in told["phases"]]) == (None, ["election"])
    assert "no write had succeeded" in verdict.check("failover").text


def test_writes_from_before_a_fault_took_effect_do_not_end_a_failover():
    seen_late = [*fault("partition", 2, 9), state(8, B, earliest=1), *CLIENTS]
    writes = [write(t, 1) for t in (2.1, 2.2, 6, 7, 8.1)]
    assert failovers(verdict_on(*seen_late, *writes)) == [("db-0", "db-1", 4.01)]


def test_a_former_leader_that_wakes_up_and_steps_down_is_no_failover():
    paused = [state(2.5, unknown=[A]), state(4, B, unknown=[A], earliest=3.5)]
    verdict = verdict_on(*fault("pause", 2, 6), *paused, state(6.2, B, A), state(7, B))
    assert failovers(verdict) == [("db-0", "db-1", 2)]


@pytest.mark.parametrize(
    ("earliest", "seen", "result"), [(4, 4.5, "pass"), (4.8, 5.3, "inconclusive"), (5.1, 6, "fail")]
)
def test_a_failover_fails_only_if_it_was_certainly_late(earliest, seen, result):
    verdict = verdict_on(*fault("kill", 2, 9), state(2.2), state(seen, B, earliest=earliest))
    assert verdict.check("failover").result == result


def renewals(pod, *times):
    return [LeaseUpdated(t, t, "default/db", pod, 4, round(10 * t), pod=pod) for t in times]


@pytest.mark.parametrize(
    ("successor", "taken", "records", "total"),
    [
        pytest.param(B, 6.5, [state(6.1)], 4.5, id="expired"),
        pytest.param(B, 5.9, [], 3.9, id="taken as it expires"),
        pytest.param(A, 7, [state(6.1)], 5, id="renewed after its expiry"),
        pytest.param(B, 6.5, [*fault("stress", 1, 9), state(6.1)], 4.5, id="slowed by a fault"),
        pytest.param(B, 6.5, [state(4)], 2.5, id="seen to exit"),
        pytest.param(B, 6.5, [*renewals(A, 5)], 0, id="taken from a healthy leader"),
    ],
)
def test_a_lease_that_runs_out_counts_from_its_last_renewal(successor, taken, records, total):
    elected = [WorkWatched(0, "db", "default/db", 4), *renewals(A, 0, 1, 2)]
    verdict = verdict_on(*elected, *records, *renewals(successor, taken), state(taken, successor))
    assert [seconds for _, _, seconds in failovers(verdict)] == [total]
    assert verdict.check("failover").result == ("fail" if total > 3 else "pass")


def test_a_leader_that_nobody_replaces_fails_the_limit():
    verdict = verdict_on(*fault("kill", 2, 9), state(2.2), state(9.5, A))
    assert "nobody took over from default/db-0" in verdict.check("failover").text


@pytest.mark.parametrize(
    ("last", "result"),
    [(state(5, A, B), "fail"), (state(5), "fail"), (state(5, unknown=[A]), "inconclusive")],
)
def test_an_application_must_end_with_one_leader(last, result):
    assert verdict_on(last).check("leader/db").result == result


def test_a_late_answer_after_the_recovery_does_not_spoil_a_run():
    verdict = verdict_on(state(15, A)._replace(settled=True), state(16, unknown=[A]))
    assert verdict.check("leader/db").result == "pass"


def scenario(**spec):
    return {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": {"steps": [], **spec}}


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"steps": [{"kill": "leader:db"}]}, r"steps\[0\]: unknown application 'db'.*`apps`"),
        ({"apps": [APP], "steps": [{"kill": "followers:dbb"}]}, "did you mean 'db'"),
        ({"apps": [{"name": "db", "pods": "a=b"}], "expect": LIMIT}, "add `leader`"),
        ({"expect": [{"failover": {"max": "1s", "of": "schedular"}}]}, "did you mean 'scheduler'"),
        ({"steps": [{"wait": {"until": {"failover": "db"}}}]}, "unknown application 'db'"),
        ({"apps": [APP, APP]}, "two applications"),
        ({"apps": [{**APP, "name": "raft"}]}, "another name"),
        ({"apps": [{**APP, "pods": "default/app=db:1"}]}, "NAMESPACE/SELECTOR"),
        ({"apps": [{**APP, "leader": {"label": "a=b", "lease": "c"}}]}, "exactly one"),
        ({"apps": [{**APP, "leader": {"http": "/primary"}}]}, "a port and a path"),
        ({"apps": [{**APP, "maintenance": [{"name": "a"}]}]}, "either 'exec'"),
        ({"apps": [APP], "steps": [{"maintenance": "evikt"}]}, "did you mean 'evict'"),
        ({"steps": [{"maintenance": "evict"}]}, "needs an application"),
        ({"steps": [{"wait": {"until": {"ended": "crash"}}}]}, "unknown step 'crash'"),
        ({"steps": [{"kill": {"target": "pod:a/b", "at": {"path": "x"}}}]}, "needs 'before'"),
        ({"steps": [{"kill": {"target": "pod:a/b", "at": "before=fsync"}}]}, "mean 'sync'"),
        ({"steps": [{"io-error": {"target": "pod:a/b", "at": "after=sync"}}]}, "use 'before'"),
        ({"apps": [APP], "steps": [{"trace": {"target": "any:db", "start": "first"}}]}, "app:NAME"),
    ],
)
def test_mistakes_are_refused(spec, words):
    with pytest.raises(Invalid, match=words):
        scenario_from(scenario(**spec))


def test_a_scenario_is_written_as_it_was_read():
    step = {"partition": {"target": "leader:db", "peers": ["follower:db", "node-1"]}}
    steps = [step, {"wait": {"until": {"failover": "db"}}}]
    spec = mapping_of(scenario_from(scenario(apps=[APP], steps=steps)))["spec"]
    assert (spec["apps"], spec["steps"]) == ([APP], steps)


def pod(number, role):
    metadata = {"name": f"db-{number}", "labels": {"app": "db", "role": role}}
    spec = {"containers": [{"name": "c", "image": "x"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def simulated(roles, *steps, app=APP):
    spec = {
        "cluster": {"controlPlanes": 1, "nodes": 1, "fast": True},
        "setupTimeout": "10s",
        "apps": [app],
    }
    spec |= {"setup": [pod(*each) for each in enumerate(roles)], "steps": list(steps)}
    return run_scenario({**spec, "load": [{"api": {"rate": 6}}]}, simulate=True)


@pytest.mark.slow
@pytest.mark.long
def test_targets_are_resolved_when_their_step_fires():
    swap = {"apply": [pod(0, "replica"), pod(2, "primary")]}
    kills = [{"kill": f"{which}:db"} for which in ("leader", "followers", "app")]
    rest, failed_over = {"wait": "15s"}, {"wait": {"until": {"failover": "db"}}}
    outcome = simulated(
        ["primary", "replica", "replica"], kills[0], rest, swap, failed_over, *kills
    )
    hit = [tuple(span.fault.targets) for span in outcome.journal.faults]
    assert hit == [(A,), (C,), (A, B), PODS]
    assert outcome.journal.faults[1].fault.command.endswith("kill pod:default/db-2")
    assert outcome.verdict.check("leader/db").text == "db-2 is the leader of db at the end"


@pytest.mark.simulated
def test_the_kits_answer_the_waits_for_their_conditions():
    def wait(condition):
        return {"wait": {"until": {condition: "db"}, "timeout": "1s"}}

    outcome = simulated(["primary", "replica"], wait("working"), wait("followed"))
    errors = [step.error for step in outcome.journal.of(Step) if step.kind == "wait"]
    assert errors == ["", "not within 1s: no `database` load writes to it"]


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("roles", "app", "words"),
    [
        (["replica"], APP, "no pod of db leads (db-0: its labels are app=db,role=replica"),
        (["primary"] * 2, APP, "2 pods of db lead"),
        (["primary"], {**APP, "pods": "app=typo"}, "no pod of db matches app=typo"),
    ],
)
def test_no_fault_begins_without_exactly_one_leader(roles, app, words):
    outcome = simulated(roles, {"kill": "app:db"}, app=app)
    assert (bool(outcome), outcome.journal.faults) == (False, [])
    assert words in outcome.verdict.headline


@pytest.mark.slow
def test_waiting_for_a_failover_that_does_not_come_fails():
    waiting = {"wait": {"until": {"failover": "db"}, "timeout": "3s"}}
    outcome = simulated(["primary", "replica"], waiting)
    assert "not within 3s: db-0 still leads" in outcome.verdict.headline


@pytest.mark.slow
def test_an_optional_wait_for_a_failover_ends_when_no_majority_is_left():
    waiting = {"wait": {"until": {"failover": "db"}, "timeout": "8s", "required": False}}
    first, second = ({"kill": {"target": f"pod:{name}", "for": "inf"}} for name in (A, B))
    stop = {"wait": {**waiting["wait"], "orStop": True}}
    outcome = simulated(
        ["primary", "replica", "replica"], first, waiting, second, waiting, stop, first
    )
    waits = [round(each.end - each.t) for each in outcome.journal.of(Step)]
    assert (waits, len(outcome.journal.faults)) == ([8, 0, 0], 2)


async def test_a_leader_that_goes_before_its_fault_is_recorded_is_deposed(nursery, autojump_clock):
    pods = SimpleNamespace(pods={}, include=lambda key: None)
    running = {"name": "db", "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}}}

    async def elect(leader):
        for key in PODS:
            labels = {"app": "db", "role": "primary" if key == leader else "replica"}
            metadata = {"namespace": "default", "name": key[-4:], "uid": key, "labels": labels}
            status = {"phase": "Running", "containerStatuses": [running]}
            pods.pods[key] = {"metadata": metadata, "spec": {"nodeName": "n"}, "status": status}
        await trio.sleep(5)

    (app,) = scenario_from(scenario(apps=[APP])).apps
    observer = AppObserver(app, None, JournalWriter(None, trio.current_time), pods)
    await nursery.start(observer.run)
    await elect(A)
    await observer.begin(1)
    await elect(B)
    requested = trio.current_time()
    await elect(A)
    observer.saw_fault(FaultStarted(requested, 1, "kill", "kill", [B]))
    assert observer.has_failed_over()[0]


def test_a_leader_that_restarts_and_leads_again_is_a_failover():
    verdict = verdict_on(*fault("kill", 2, 2.1), state(2.2), state(9, A, earliest=8.5))
    assert failovers(verdict) == [("db-0", "db-0", 7)]
    assert verdict.check("failover").result == "fail"


def test_one_quick_failover_does_not_hide_a_later_time_without_a_leader():
    quick = [*fault("kill", 2, 3), state(2.2), state(2.5, B)]
    assert verdict_on(*quick).check("failover").result == "pass"
    assert verdict_on(*quick, state(9)).check("failover").result == "fail"
    silent = [state(12, unknown=[B], earliest=9), state(13, B)]
    assert verdict_on(*quick, *silent).check("failover").result == "inconclusive"


@pytest.mark.parametrize(("kind", "result"), [("partition", "inconclusive"), ("pause", "pass")])
def test_a_running_pod_that_does_not_answer_may_be_a_second_leader(kind, result):
    states = [state(0, A), state(5, unknown=[A], earliest=2), state(6, B, unknown=[A]), state(9, B)]
    expect = [{"twoLeaders": {"of": "db", "max": "5s"}}]
    assert judged(*states, *fault(kind, 2, 9), expect=expect).check("twoLeaders").result == result


def test_one_leader_beside_a_silent_pod_is_no_pass():
    assert verdict_on(state(5, B, unknown=[A])).check("leader/db").result == "inconclusive"


@pytest.mark.slow
def test_a_pod_does_not_lead_once_its_node_is_dead():
    outcome = simulated(["primary"], {"kill": {"target": "leader-node:db", "for": "3s"}})
    (span,) = outcome.journal.faults
    during = [seen for seen in outcome.journal.of(AppState) if span.start < seen.t < span.end]
    assert (span.fault.targets, during[0].leaders) == (("node-1",), ())


@pytest.mark.slow
@pytest.mark.long
def test_an_abandoned_lease_without_an_application_counts_from_its_last_renewal():
    lease = {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": "lock"},
        "spec": {"holderIdentity": "hung", "leaseDurationSeconds": 6},
    }
    spec = {
        "cluster": {"controlPlanes": 1, "nodes": 1, "fast": True},
        "load": [{"api": {"rate": 6}}],
        "steps": [{"apply": lease}, {"wait": "8s"}],
        "expect": [{"failover": {"of": "default/lock", "max": "7s"}}],
    }
    outcome = run_scenario(spec, simulate=True)
    (expiry,) = outcome.journal.of(LeaseExpiry)
    assert outcome.journal.duration - expiry.t < 7, "the time after the expiry is within the limit"
    assert outcome.verdict.check("failover").result == "fail"


@pytest.mark.slow
@pytest.mark.long
def test_neither_an_annotation_nor_a_late_release_renews_a_lease():
    def applied(holder, second, **annotations):
        spec = {"holderIdentity": holder, "renewTime": f"2000-01-01T00:00:0{second}.000000Z"}
        metadata = {"name": "lock", "annotations": annotations}
        header = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}
        return [{"apply": {**header, "metadata": metadata, "spec": spec}}, {"wait": "1s"}]

    renewals = [step for second in range(3) for step in applied("a", second)]
    hang = [{"wait": "2s"}, *applied("a", 2, seen="yes"), *applied("", 3), *applied("b", 4)]
    spec = {
        "cluster": {"controlPlanes": 1, "nodes": 1, "fast": True},
        "load": [{"api": {"rate": 2}}],
    }
    verdict = run_scenario({**spec, "steps": [*renewals, *hang]}, simulate=True).verdict
    (failover,) = (found for found in verdict.failovers if found.role == "default/lock")
    assert round(failover.total) == 5
