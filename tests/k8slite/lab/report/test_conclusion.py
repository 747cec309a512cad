"""A verdict starts with the user's software, and its result is one short sentence."""

import io

import pytest

from k8slite.lab.checkers.loads import common_errors
from k8slite.lab.checkers.scope import concerns_control_plane
from k8slite.lab.checkers.verdicts import DATA_UNCHECKED
from k8slite.lab.experiments.progress import RunProgress
from k8slite.lab.journal import FaultStarted, Finding, Journal, LoadStarted, Op, Run
from k8slite.lab.journal.service_records import PodSettings
from k8slite.lab.journal.verdict import Check, Result, Subject, Verdict
from k8slite.lab.objects.servers import has_data_volume
from k8slite.lab.report.results import show_verdict
from k8slite.lab.report.results.junit import junit_xml
from tests.k8slite.lab.journals import judged
from tests.k8slite.lab.kits.service.test_unknown_pods import OLD, rollout, verdict_of


def aimed_at(target, *records):
    def change(record):
        if isinstance(record, FaultStarted):
            return record._replace(targets=[target], links=())
        return record

    return judged(*records, change=change, expect=[])


def test_the_cause_and_the_fix_follow_the_result_on_their_own_lines():
    text = show_verdict(verdict_of(rollout(5.5), 5, 6), color=False)
    result, cause, fix = text[text.index("\nFAIL ") + 1 :].splitlines()[:3]
    assert result.endswith("requests of http failed (Connection refused)")
    assert cause == "  cause: requests reached web-1 while it was terminating"
    assert fix.startswith("  fix: add a preStop sleep")


@pytest.mark.parametrize(
    ("target", "records", "is_listed"),
    [(OLD, [], False), ("raftkv-1", [], True), (OLD, [Finding(5, "no crash", "fail", "")], True)],
)
def test_the_control_plane_takes_one_line_unless_it_was_hit_or_failed(target, records, is_listed):
    verdict = aimed_at(target, *records)
    for text in (show_verdict(verdict), junit_xml([verdict]).decode()):
        assert ("linearizable" in text, "k8slite itself" not in text) == (is_listed, is_listed)
    assert "linearizable" in [check["name"] for check in verdict.to_json()["checks"]]


@pytest.mark.parametrize(("spec", "is_listed"), [({"steps": []}, True), ({"setup": ["x"]}, False)])
def test_a_run_without_faults_or_an_application_is_about_the_control_plane(spec, is_listed):
    checks = [
        Check("object", Result.PASS, "", subject=Subject.APPLICATION),
        Check("writes", Result.PASS, "", subject=Subject.CONTROL_PLANE),
    ]
    journal = Journal([Run(scenario={"spec": spec})])
    assert concerns_control_plane(journal, checks) == is_listed
    verdict = Verdict("run", checks, concerns_control_plane=False, programs="etcd 3.7.1")
    assert "1 checks of etcd 3.7.1 passed" in show_verdict(verdict)


@pytest.mark.parametrize(("target", "count"), [(OLD, 1), ("apiserver-1", 2)])
def test_progress_counts_api_requests_only_if_the_control_plane_was_hit(target, count):
    stream = io.StringIO()
    progress = RunProgress(stream, 1)
    progress(FaultStarted(0, 0, "kill", "kill", [target]))
    for load in ("api", "http"):
        progress(LoadStarted(0, load, load))
        progress(Op(0, 0, 0, load, "request", "ok"))
    progress._say_activity()
    assert f": {count} requests" in stream.getvalue()


@pytest.mark.parametrize("stateless", [False, True])
def test_unchecked_data_is_mentioned_only_for_pods_with_data(stateless):
    caveats = aimed_at(OLD, PodSettings(0, OLD, stateless=stateless)).caveats
    assert (DATA_UNCHECKED not in caveats) == stateless


@pytest.mark.parametrize(
    ("source", "path", "is_data"),
    [
        ("emptyDir", "/data", True),
        ("emptyDir", "/var/cache/nginx", False),
        ("persistentVolumeClaim", "/tmp", True),
        ("configMap", "/data", False),
    ],
)
def test_configuration_and_temporary_files_are_not_data(source, path, is_data):
    container = {"volumeMounts": [{"name": "v", "mountPath": path}]}
    pod = {"spec": {"containers": [container], "volumes": [{"name": "v", source: {}}]}}
    assert has_data_volume(pod) == is_data


def test_a_shortened_error_keeps_its_reason_and_is_listed_once():
    errors = [f"{'x' * 70} {n} {'y' * 70}: {'refused' if n else 'timeout'}" for n in range(3)]
    ops = [Op(0, 0, 0, "command", "request", "fail", error=error) for error in errors]
    listed = [(text[0], text[-7:]) for text in common_errors(ops).split("; ")]
    assert listed == [("2", "refused"), ("1", "timeout")]


@pytest.mark.parametrize(("target", "is_counted"), [(OLD, False), ("raftkv-1", True)])
def test_the_control_planes_own_load_is_counted_only_if_it_was_hit(target, is_counted):
    verdict = aimed_at(target)
    assert (str(verdict.check("load").measurements[0]) in show_verdict(verdict)) == is_counted

    stream = io.StringIO()
    progress = RunProgress(stream, 1)
    progress(LoadStarted(0, "api", "api"))
    progress(FaultStarted(0, 0, "kill", "kill", [target]))
    progress(Op(0, 0, 0, "api", "request", "ok"))
    progress._say_activity()
    assert ("1 requests" in stream.getvalue()) == is_counted
