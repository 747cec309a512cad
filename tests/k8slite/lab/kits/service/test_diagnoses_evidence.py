"""A cause or a fix about a shutdown or a probe is printed only with evidence for it."""

from types import SimpleNamespace

import pytest

from k8slite.lab.checkers.checker import conclude
from k8slite.lab.journal import Journal, Op
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.service_records import LOST, REFUSED, PodSettings, ServerStopped
from k8slite.lab.journal.verdict import Violation
from k8slite.lab.kits.service.launchers import containers_to_trace, traced_signals
from k8slite.lab.kits.service.notes import pass_notes
from tests.k8slite.lab.kits.service import test_diagnoses as cases
from tests.k8slite.lab.kits.service import test_notes as notes
from tests.k8slite.lab.kits.service.test_diagnoses import DB, A, B, causes, unhealthy
from tests.k8slite.lab.kits.service.test_diagnoses_pods import (
    KILLED,
    SLEEPS,
    deleted,
    diagnoses,
    stopping,
)


def server(launchers="", *, traced=True, signalled=False, killed=False):
    traced = traced and bool(launchers)
    return ServerStopped(41, A, "web", "node", launchers, traced, signalled, killed)


NPM = "npm start > sh"
SERVERS = {
    "npm exits": (SLEEPS, server(NPM, killed=True), "missedSigterm", "make node process 1"),
    "a shell waits": (KILLED, server("sh", killed=True), "missedSigterm", "start the server with"),
    "a script does not wait": (
        SLEEPS,
        server("run.sh", signalled=True, killed=True),
        "launcherExitedFirst",
        "make run.sh wait",
    ),
    "tini forwards": (SLEEPS, server("tini", signalled=True), "droppedRequests", "on SIGTERM"),
    "the launcher stops it otherwise": (SLEEPS, server("pm2"), "droppedRequests", "on SIGTERM"),
    "it ignores what tini forwards": (
        KILLED,
        server("tini", signalled=True, killed=True),
        "ignoredSigterm",
        "on SIGTERM",
    ),
    "the shell has replaced itself": (KILLED, server(), "ignoredSigterm", "on SIGTERM"),
}


@pytest.mark.parametrize(("stop", "seen", "cause", "fix"), SERVERS.values(), ids=SERVERS)
def test_a_launcher_is_blamed_only_if_it_got_its_server_killed(stop, seen, cause, fix):
    end = stop[-1].t
    records = [*deleted(stop, shells=["web"]), seen]
    (found,) = diagnoses(records, end - 1, end - 0.5, LOST, reused=True, lasts=1)
    assert (found.cause, found.fix[: len(fix)]) == (cause, fix)
    assert ("process 1" in found.fix) == (cause in ("missedSigterm", "launcherExitedFirst"))


def test_a_launcher_that_could_not_be_traced_is_suspected_but_not_blamed():
    records = [*deleted(SLEEPS), server(NPM, traced=False)]
    (found,) = diagnoses(records, 31, 32, LOST, lasts=4)
    assert found.cause == "droppedRequests"
    assert "check that process 1 (npm start) forwards" in found.fix


UNTRACED = server(NPM, traced=False, killed=True)._replace(ended=True)


@pytest.mark.parametrize(
    ("seen", "traced", "cause", "words"),
    [
        (UNTRACED, [], "launcherExitedFirst", "was killed, because process 1 (npm start) exited"),
        (UNTRACED._replace(missed=True), [], "missedSigterm", "never got SIGTERM"),
        (UNTRACED, [False, False], "missedSigterm", "never got SIGTERM"),
        (UNTRACED, [True], "launcherExitedFirst", "during its shutdown"),
        (UNTRACED, [True, False], "launcherExitedFirst", "was killed, because"),
        (server(NPM, traced=False), [False], "missedSigterm", "never got SIGTERM"),
        (server(NPM, traced=False), [True], "launcherExitedFirst", "during its shutdown"),
        (UNTRACED._replace(killed=False), [False], "droppedRequests", "dropped open requests"),
    ],
)
def test_a_traced_repetition_adds_only_what_the_run_could_not_show(seen, traced, cause, words):
    repetition = Journal(server(NPM, signalled=signalled, killed=True) for signalled in traced)
    records = [*deleted(SLEEPS), seen, *traced_signals(repetition, 50)]
    (found,) = diagnoses(records, 31, 32, LOST, lasts=4)
    assert found.cause == cause
    assert words in found.text


def test_only_the_tested_applications_servers_are_traced():
    records = [*deleted(SLEEPS), UNTRACED, UNTRACED._replace(pod="other/web-1")]
    found = diagnoses(records, 31, 32, LOST, lasts=4)
    verdict = SimpleNamespace(checks=[conclude("errors", "", [Violation(31, "", diagnoses=found)])])
    assert containers_to_trace(Journal(records), verdict) == {A.partition("/")[0] + "/web"}


def test_a_shell_that_may_have_forwarded_sigterm_is_not_said_to_have_kept_it():
    seen = UNTRACED._replace(launchers="sh")
    end = KILLED[-1].t
    records = [*deleted(KILLED, shells=["web"]), seen]
    (found,) = diagnoses(records, end - 1, end - 0.5, LOST, reused=True, lasts=1)
    assert found.cause != "missedSigterm"
    assert "exec" not in found.fix


def test_a_pass_notes_a_server_that_never_got_sigterm():
    seen = ServerStopped(5.1, notes.A, "web", "node", NPM, True, False, True)
    (note,) = notes.verdict_of([*notes.shutdown(1, 0), seen]).caveats
    assert "never got SIGTERM" in note


DRAINS = stopping(sleep=30, signal=35, exit=38)


@pytest.mark.parametrize(
    ("stop", "failures", "lasts", "cause"),
    [
        (DRAINS, (35.5, 36, "status 503"), 0.01, "refusedRequests"),
        (DRAINS, (35.5, 36, LOST), 0.01, "refusedRequests"),
        (DRAINS, (34, 34.5, "status 503"), 1.1, "droppedRequests"),
        (DRAINS, (34, 36, LOST), 1.1, "droppedRequests"),
        (SLEEPS, (35.5, 35.5, LOST), 0.01, "droppedRequests"),
    ],
)
def test_refused_new_requests_are_told_from_dropped_ones(stop, failures, lasts, cause):
    (found,) = diagnoses([*deleted(stop), server()], *failures, reused=True, lasts=lasts)
    assert found.cause == cause
    assert ("Fastify" in found.fix) == (cause == "refusedRequests" and "503" in failures[2])


GET = 'Get "http://10.0.0.1:80/live": '
TIMED_OUT = GET + "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
CLOSED = GET + "dial tcp 10.0.0.1:80: connect: connection refused"
ANSWERED = "HTTP probe failed with statuscode: 503"
DB_DOWN = [cases.endpoints(0, DB, service="n/db"), *cases.fault("pause", DB, start=22)]
NO_ANSWER = error_text("no answer in time", Reply(Failure.TIMEOUT))
HUNG = Op(25, 25, 29, "http", "request", "fail", error=NO_ANSWER).delivered_to(A)
EXEC = PodSettings(0, A, servers=["web"], probes=[("web", "liveness", "exec")])
PROBES = {
    "an error in an outage": (ANSWERED, DB_DOWN, "status 503", "let the liveness probe check only"),
    "an error for no known reason": (ANSWERED, [], "status 503", ""),
    "an error after a replica's crash": (ANSWERED, cases.fault("kill", B), "status 503", ""),
    "a wrong path": (ANSWERED.replace("503", "404"), DB_DOWN, "status 404", "check the path"),
    "behind hung requests": (TIMED_OUT, [*DB_DOWN, HUNG], "timed out", "requests were hanging"),
    "only the probe hangs": (TIMED_OUT, DB_DOWN, "timed out", "if the probe waits for n/db"),
    "slow for no known reason": (TIMED_OUT, [], "timed out", "raise the liveness probe's timeout"),
    "a closed port": (CLOSED, DB_DOWN, "refused", "keep the probed port open"),
    "a command's own timeout": ("nc: timed out", [*DB_DOWN, EXEC], "command failed", "let the"),
    "a hung command": ('command timed out: "x"', [EXEC], "it timed out", "raise the"),
    "an unknown message": (GET + "EOF", DB_DOWN, "probe failed", ""),
}


@pytest.mark.parametrize(("message", "more", "words", "fix"), PROBES.values(), ids=PROBES)
def test_the_fix_for_a_liveness_probe_follows_how_it_failed(message, more, words, fix):
    start_up = unhealthy(2, f"Liveness probe failed: {CLOSED}")
    failure = unhealthy(30, f"Liveness probe failed: {message}")
    records = [cases.endpoints(1, A, B), start_up, failure, cases.probe_kill(30), *more]
    (found,) = cases.check_of("restarts", 0, records).violation.diagnoses
    assert words in found.text
    assert found.fix.startswith(fix)
    assert bool(found.fix) == bool(fix)


@pytest.mark.parametrize(("count", "words"), [(" (5 times)", "timed out"), ("", "refused")])
def test_a_refusal_during_the_restart_does_not_hide_failures_that_went_on(count, words):
    refused = unhealthy(31, f"Liveness probe failed: {CLOSED}")
    later = unhealthy(42, f"Liveness probe failed: {TIMED_OUT}{count}")
    records = [cases.endpoints(1, A, B), cases.probe_kill(30), refused, later, *DB_DOWN]
    (found,) = cases.check_of("restarts", 0, records).violation.diagnoses
    assert words in found.text


def test_later_timeouts_do_not_hide_the_refusals_that_caused_a_kill():
    refused = unhealthy(30, f"Liveness probe failed: {CLOSED} (3 times)")
    later = unhealthy(90, f"Liveness probe failed: {TIMED_OUT} (2 times)")
    records = [cases.endpoints(1, A, B), cases.probe_kill(30), refused, later, *DB_DOWN]
    (found,) = cases.check_of("restarts", 0, records).violation.diagnoses
    assert "refused" in found.text


@pytest.mark.parametrize(
    ("message", "more", "fix"),
    [(ANSWERED, DB_DOWN, "keep shared"), (ANSWERED, [], ""), (TIMED_OUT, [], "raise the r")],
)
def test_a_readiness_probe_is_suspected_of_dependencies_only_in_their_outage(message, more, fix):
    records = [*cases.gap(), unhealthy(30, f"Readiness probe failed: {message}"), *more]
    (found,) = cases.diagnoses(records, (30, 40))
    assert (causes([found]).rstrip("~"), found.fix[:11]) == ("readinessProbe", fix)


@pytest.mark.parametrize(
    ("pod", "error", "more", "ending"),
    [
        (notes.A, "status 500", [], "or a long back-off"),
        (notes.A, REFUSED, [], "had returned"),
        ("", REFUSED, [], "had no ready endpoint yet"),
        ("", REFUSED, [unhealthy(4, name=notes.A)], "or successThreshold"),
        (None, REFUSED, [notes.endpoints(4), notes.endpoints(14, notes.A)], "endpoint yet"),
    ],
)
def test_late_errors_are_blamed_on_pools_only_if_a_server_failed_them(pod, error, more, ending):
    ops = [notes.request(t) for t in range(20) if not 3 <= t < 14]
    ops += [notes.request(t, error).delivered_to(pod) for t in range(3, 14)]
    records = [notes.LOAD, notes.endpoints(0, notes.A), *notes.DB_KILLED, *more]
    (note,) = pass_notes(Journal([*records, *sorted(ops)]))
    assert note.endswith(ending)
