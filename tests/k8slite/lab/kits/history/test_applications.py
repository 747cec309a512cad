"""The workloads on an application give the right answer, whatever its clients and replicas do."""

import copy
import json
import re

import pytest
import trio

from k8slite.cli.chaos_check import _records
from k8slite.experiments import Workload, run_scenario
from k8slite.grammar.fields import Invalid
from k8slite.lab.base.table import extended
from k8slite.lab.base.user_code import first_error
from k8slite.lab.checkers import judge
from k8slite.lab.journal import (
    Call,
    ClientStarted,
    End,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    Journal,
    LoadStarted,
    Op,
    ProcessorTime,
    Readiness,
    Run,
    Step,
)
from k8slite.lab.kits.service.checks import Serving
from k8slite.lab.report.results import write_results
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.pool import assign
from k8slite.lab.workloads.table import WORKLOADS
from tests.k8slite.lab.journals import judged
from tests.k8slite.lab.kits.history.applications import FAIL, INFO, OK, Application

every_workload = pytest.mark.parametrize("kind", ["set", "register", "queue", "lock"])


def split(app):
    """db-0 goes on with a copy of its own."""
    app.replicas["db-0"] = copy.copy(app.data)
    app.replicas["db-0"].holder = None
    for name in ("set", "registers", "queue"):
        setattr(app.replicas["db-0"], name, copy.copy(getattr(app.data, name)))


def rejoin(app):
    app.replicas["db-0"] = app.data


def later(seconds, act):
    async def wait(app):
        await trio.sleep(seconds)
        act(app)

    return lambda app: app.nursery.start_soon(wait, app)


async def refusal(app, kind="set"):
    with pytest.raises((NotReady, ExceptionGroup)) as raised:
        await app.run(kind)
    assert isinstance(first_error(raised.value), NotReady)
    assert not app.is_faulty
    return str(first_error(raised.value))


@every_workload
async def test_a_correct_application_passes_and_serves(autojump_clock, kind):
    app = Application()
    assert (await app.run(kind)).result == "pass"
    assert {op.outcome for op in app.of(Op)} == {"ok"}
    assert sorted(each.pod[-1] for each in app.of(ClientStarted)) == list("001122")


SENTENCES = {
    "set": r"db lost 1\d of \d+ acknowledged writes; db-0 acknowledged them while it was cut off",
    "register": r"db: not linearizable: the \w+ of process \d \(at db-\d\) found .*",
    "queue": r"db lost \d+ of \d+ acknowledged messages.*",
    "lock": r"db: (two holders: process \d \(at db-\d\) got the lock while|the fencing token) .*",
}


@every_workload
async def test_a_split_brain_fails_and_so_does_its_export(autojump_clock, kind, tmp_path):
    app = Application()
    check = await app.run(kind, split, rejoin)
    assert check.result == "fail"
    assert re.fullmatch(SENTENCES[kind], check.text)
    calls = {call.invoked: call for call in app.of(Call)}
    assert check.marks
    assert {mark.invoked for mark in check.marks} <= calls.keys()
    if kind == "set":
        lost = {calls[mark.invoked].value for mark in check.marks if mark.label == "lost"}
        assert lost == {call.value for call in calls.values() if call.f == "add"} - app.data.set
    journal = Journal(app.records)
    write_results(journal, judge(journal), tmp_path)
    again = judge(Journal(_records(str(tmp_path / f"history-{kind}.jsonl"), kind))).check(kind)
    assert (again.result, again.measurements) == ("fail", check.measurements)
    assert again.marks == check.marks


# The final read


async def test_a_deposed_leader_that_still_has_all_writes_gives_no_pass(autojump_clock):
    def depose(app):
        split(app)
        app.stale, app.replicas = app.data, dict.fromkeys(app.replicas, app.replicas["db-0"])
        app.lead("db-0", "db-1")

    def demote(app):
        app.replicas = dict.fromkeys(app.replicas, app.stale)
        app.lead("db-1")

    assert (await Application().run("set", depose, later(8, demote))).result == "fail"


@pytest.mark.parametrize(("lag", "result"), [(8, "pass"), (1000, "inconclusive")])
async def test_a_replica_that_lags_gives_no_alarm(autojump_clock, lag, result):
    async def read_own(app, client, op):
        return app.data.apply(op, client) if op["f"] == "add" else None

    check = await Application(read_own).run("set", split, later(lag, rejoin))
    assert check.result == result
    assert result == "pass" or re.search("db-0 lacks .* wait of 6.*`settleTimeout`", check.text)


async def test_replicas_that_merge_late_lose_nothing(autojump_clock):
    def merge(app):
        app.data.set |= app.replicas["db-0"].set
        rejoin(app)

    assert (await Application().run("set", split, later(12, merge))).result == "pass"


async def test_replicas_that_never_merge_have_lost_writes(autojump_clock):
    assert (await Application().run("set", split)).result == "fail"


async def test_the_sentence_tells_the_writes_that_a_deposed_leader_took_after_healing(
    autojump_clock,
):
    check = await Application().run("set", split, later(0.9, rejoin))
    assert re.search(
        r"acknowledged 1\d of them while it was cut off, and \d more were ", check.text
    )


@pytest.mark.parametrize("kind", ["set", "register", "queue"])
@pytest.mark.parametrize(("outage", "result"), [(20, "pass"), (1000, "inconclusive")])
async def test_the_final_read_waits_for_the_application(autojump_clock, kind, outage, result):
    async def down(app, client, op):
        is_down = app.is_healed and app.journal.now() < outage
        return {**FAIL, "error": "still loading"} if is_down else None

    check = await Application(down).run(kind)
    assert check.result == result
    assert result == "pass" or "still loading" in check.text


async def test_the_last_write_to_an_earlier_key_is_read_again(autojump_clock):
    def forget(app):
        del app.data.registers[int(next(c.key for c in app.of(Call) if c.f == "read"))]

    assert (await Application().run("register", heal=forget, rate=80)).result == "fail"


async def test_a_queue_that_never_removes_a_message_fails_and_the_run_ends(autojump_clock):
    async def keep(app, client, op):
        is_kept = app.is_healed and op["f"] == "dequeue"
        return {**OK, "value": app.data.queue[0]} if is_kept else None

    assert "more often than it was enqueued" in (await Application(keep).run("queue")).text


@pytest.mark.parametrize("kind", ["set", "register", "queue"])
async def test_the_data_of_an_earlier_run_is_no_anomaly(autojump_clock, kind):
    app = Application()
    app.data.set, app.data.queue = set(range(500)), list(range(50))
    app.data.registers = dict.fromkeys(range(20), 7)
    assert (await app.run(kind)).result == "pass"


async def test_the_elements_of_an_earlier_huge_run_hide_no_loss(autojump_clock):
    app = Application()
    app.data.set = set(range(20_000))
    assert (await app.run("set", split, rejoin)).result == "fail"


async def test_a_run_in_which_nearly_nothing_succeeded_shows_nothing(autojump_clock):
    async def refuse(app, client, op):
        return FAIL if op["f"] == "add" and len(app.data.set) >= 15 else None

    check = await Application(refuse).run("set")
    assert check.result == "inconclusive"
    assert re.match(r"only \d of its operations succeeded", check.text)


# Clients


@pytest.mark.parametrize(
    ("kind", "answer"), [("set", FAIL), ("register", INFO), ("queue", FAIL), ("lock", FAIL)]
)
async def test_the_refusals_of_followers_are_no_outage(autojump_clock, kind, answer):
    async def only_leader(app, client, op):
        return None if client.pod == "db-1" else answer

    app = Application(only_leader)
    assert (await app.run(kind)).result == "pass"
    assert [check.result for check in Serving().check(Journal(app.records))] == ["pass"]


@pytest.mark.parametrize("kind", ["register", "lock"])
async def test_an_outage_counts_as_errors(autojump_clock, kind):
    async def down(app, client, op):
        return FAIL if app.is_faulty else None

    app = Application(down)
    assert (await app.run(kind)).result == "pass"
    assert 20 <= sum(op.outcome != "ok" for op in app.of(Op)) <= 42


@pytest.mark.parametrize("reconnects", [False, True])
@pytest.mark.parametrize(
    ("kind", "trouble"),
    [
        ("register", "late"),
        ("lock", "crash"),
        ("queue", "nonsense"),
        ("set", "info"),
        ("lock", "info"),
    ],
)
async def test_a_client_without_an_answer_is_replaced_and_its_process_ends(
    autojump_clock, kind, trouble, reconnects
):
    async def misbehave(app, client, op):
        if not (app.is_faulty and client.pod == "db-0") or op["f"] == "dequeue":
            return None
        app.honest(client, op)
        if trouble == "late":
            await trio.sleep(1.5)
        elif trouble == "crash":
            client.output.close()
            await trio.sleep_forever()
        return {"late": FAIL, "nonsense": "Traceback", "info": INFO}[trouble]

    app = Application(misbehave)
    client = {"run": "client", "reconnects": reconnects}
    assert (await app.run(kind, timeout="1s", client=client)).result == "pass"
    calls = app.of(Call)
    unknown = [call for call in calls if call.outcome == "info"]
    assert len(unknown) >= 2
    assert not any(c.process == u.process and c.invoked > u.invoked for c in calls for u in unknown)
    goes_on = reconnects and kind == "set"
    assert len(app.processes) == (7 if goes_on else 7 + len(unknown))  # one is for `setup`
    assert {call.process for call in calls} <= {each.process for each in app.of(ClientStarted)}


async def test_numbers_may_come_back_as_text(autojump_clock):
    async def as_text(app, client, op):
        answer = app.honest(client, op)
        return re.sub(r"\d+", r'"\g<0>"', json.dumps(answer))

    for kind in ("set", "register"):
        assert (await Application(as_text).run(kind)).result == "pass"


@pytest.mark.parametrize(
    ("kind", "answer", "words"),
    [
        ("set", "Connected!", "with `Connected!` (hint: print exactly one line"),
        ("set", "\x1b[31m\xff", "with `[31mÿ`"),
        ("set", {"status": "ok"}, 'needs a "type"'),
        ("set", {"type": ["ok"]}, 'needs a "type"'),
        ("set", OK, "all numbers of the set"),
        ("set", {**OK, "value": ["LOADING"]}, "all numbers of the set"),
        ("set", {**OK, "f": "add", "value": []}, "answer to another operation"),
        ("set", {**FAIL, "error": "refused"}, "with fail: refused (hint: it runs in the network"),
        ("register", OK, "or null if there is none"),
        ("register", {**OK, "value": ""}, "or null if there is none"),
        ("register", "x" * 200_000, "with over 65,536 bytes"),
        ("register", '{"type": "ok", "value": null}\n{"type": "ok"}', "twice"),
        ("register", '{"type": "ok", "value": null}\ndone', "printed `done` after its answer"),
        ("queue", {**OK, "value": 0}, "without end"),
        ("lock", {**OK, "value": 2**70}, "fencing token"),
    ],
    ids=lambda each: str(each)[:20],
)
async def test_a_bad_client_ends_the_run_before_the_faults(autojump_clock, kind, answer, words):
    async def always(app, client, op):
        await client.errors.send_all(b"starting\n")
        await trio.sleep(0.01)
        return answer

    message = await refusal(Application(always), kind)
    assert words in message
    assert "Its standard error:\nstarting" in message


async def test_nonsense_ends_the_run_until_the_first_fault(autojump_clock):
    async def tire(app, client, op):
        return "tired" if len(app.data.set) > 20 else None

    assert "`tired`" in await refusal(Application(tire))


async def buffers(client):
    count = len([op async for op in client.operations()])
    await client.print(*[OK] * count)


async def forgets_newline(client):
    await client.output.send_all(b'{"type": "ok"}')
    await trio.sleep_forever()


async def crashes(client):
    await client.errors.send_all(b"Traceback\nNameError: x\n")
    return 1


async def is_missing(client):
    await client.errors.send_all(b"sh: node: not found\n")
    return 127


@pytest.mark.parametrize(
    ("program", "words"),
    [
        (buffers, "flush the output after each answer"),
        (forgets_newline, "end each answer with a newline"),
        (crashes, 'exit code 1 instead of answering {"f": "read"}: NameError: x'),
        (is_missing, "cannot be started: sh: node: not found"),
    ],
)
async def test_a_program_that_does_not_answer_gets_a_hint(autojump_clock, program, words):
    assert words in await refusal(Application(program=program))


async def test_a_program_may_take_longer_to_start_than_to_answer(autojump_clock):
    async def start_slowly(client):
        await trio.sleep(6.5)
        await app._serve(client)

    app = Application(program=start_slowly)
    assert (await app.run("set")).result == "pass"


@pytest.mark.parametrize("delay", [0, 0.05, 0.31])
async def test_answering_twice_voids_the_history(autojump_clock, delay):
    async def twice(app, client, op):
        if app.is_faulty and op["f"] == "add" and op["value"] % 7 == 0:
            await client.print(OK)
            await trio.sleep(delay)
            return FAIL
        return None

    check = await Application(twice).run("set")
    assert check.result == "inconclusive"
    assert "twice" in check.text


async def test_clients_follow_their_pods(autojump_clock):
    def replace(app):
        app.ips["db-0"] = "192.0.2.9"
        del app.ips["db-1"]

    def add(app):
        app.ips["db-3"], app.replicas["db-3"] = "192.0.2.3", app.data

    app = Application()
    assert (await app.run("lock", replace, add)).result == "pass"
    pods = {each.process: each.pod[-1] for each in app.of(ClientStarted)}
    last = [*dict.fromkeys(call.process for call in reversed(app.of(Call)))][:6]
    assert sorted(map(pods.get, last)) == list("002233")
    assert any(each.environment["K8SLITE_POD_IP"] == "192.0.2.9" for each in app.processes)


def test_clients_are_spread_evenly_and_move_only_if_they_must():
    assert assign(["", "", "", ""], list("abc")) == list("abca")
    assert assign(list("abcabc"), list("ac")) == list("aacacc")
    assert assign(list("aacacc"), list("abc")) == list("babacc")
    assert assign(list("ab"), list("abc")) == assign(list("ab"), list("")) == list("ab")


# Scenarios and verdicts


@pytest.mark.parametrize(
    ("apps", "load", "words"),
    [
        ("a", {"client": {"run": "x"}}, "cannot be part of a simulation"),
        ("", {"client": "redis"}, "needs an application: add apps:"),
        ("ab", {"client": "redis"}, "'app' is missing: one of a, b"),
        ("a", {"client": "redis", "app": "b"}, "unknown application 'b'"),
        ("a", {"client": "python x.py"}, 'written as {run: "python x.py"}'),
        ("a", {"client": {"run": "x", "image": "y"}}, "exactly one of"),
        ("a", {"client": {"run": "x", "env": {"A=": 1}}}, "a variable name"),
    ],
)
def test_a_mistake_in_the_load_is_named(apps, load, words):
    apps = [{"name": name, "pods": "default/app=x"} for name in apps]
    with pytest.raises(Invalid, match=re.escape(words)):
        run_scenario({"apps": apps, "load": [{"set": load}], "steps": []}, simulate=True)


def test_a_users_workload_keeps_a_word_that_is_built_in_now():
    class Mine(Workload):
        kind = "queue"
        open = None

    WORKLOADS.check(Mine)
    with extended([Mine]):
        assert WORKLOADS["queue"] is Mine


@every_workload
def test_a_load_without_calls_is_inconclusive(kind):
    verdict = judge(Journal([Run(always=False), LoadStarted(0, "x", kind, app="db"), End(1)]))
    assert verdict.check("x").result == "inconclusive"


@pytest.mark.parametrize(("pod", "warns"), [("default/db-0", False), ("default/other", True)])
def test_only_a_load_on_the_pods_that_were_hit_checks_their_data(pod, warns):
    hit = [
        Readiness(0, "pod", "default/db-0", "ready"),
        FaultEvidence(1, 1, "", pods=["default/db-0"]),
    ]
    verdict = judged(
        *hit, LoadStarted(0, "set", "set", app="db"), ClientStarted(0, "set", "0", pod)
    )
    assert ("pods was not checked" in verdict.headline) == warns


def calls_of(*calls):
    """One call of process 0 each second, from (f, value, result)."""
    return [
        Call(n, n + 0.5, "x", "0", f, "ok", 2 * n + 1, 2 * n + 2, "", value, result)
        for n, (f, value, result) in enumerate(calls)
    ]


def check_of(kind, *records):
    around = [Run(always=False), LoadStarted(0, "x", kind, app="db"), End(99)]
    return judge(Journal([*around, *records])).check("x")


def test_every_read_that_is_certainly_stale_is_marked():
    reads = [("read", None, value) for value in (1, 2, None, 1)]
    check = check_of("register", *calls_of(("write", 1, 1), ("write", 2, 2), *reads))
    assert sorted(mark.invoked for mark in check.marks if mark.label == "stale") == [5, 9, 11]


def test_writes_that_are_lost_to_later_faults_name_them():
    kept = [each for each in range(40) if each not in (8, 9, 19)]
    calls = calls_of(*(("add", each, each) for each in range(40)), ("read", None, kept))
    faults = [FaultStarted(n + 0.75, n, "kill", "kill db") for n in (9, 19)]
    faults += [FaultEnded(n + 0.75, n) for n in (9, 19)]
    check = check_of("set", *calls, *faults)
    assert check.text.endswith(
        "writes; it acknowledged them in the last 1.25s before each `kill db`"
    )
    assert check.violation.faults == ["kill db, at 9.75s"]
    assert check.violation.details[-1].endswith("read -> ok, 37 elements, without 8, 9, 19")


async def test_the_verdict_has_the_last_output_of_a_bad_client(autojump_clock):
    async def greet(client):
        await client.errors.send_all(b"one\ntwo\n")
        await trio.sleep(0.1)
        await client.print("Hello")

    step = Step(0, 1, "not ready", await refusal(Application(program=greet)))
    busy = [ProcessorTime(t, t + 1, "cluster", 0.1, 9, 0.9) for t in range(30)]
    reason = judge(Journal([Run(), step, *busy, End(30)])).reason
    assert "`Hello`" in reason
    assert reason.endswith("its standard error ends with: two")
