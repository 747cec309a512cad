"""The report in Chromium: what a reader sees, and what mouse and keys do."""

import re

import pytest

from k8slite.lab import journal as r
from k8slite.lab.checkers import judge
from k8slite.lab.journal.application_records import DirectClient
from k8slite.lab.journal.component_records import LeaseExpiry
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.sample import sample_records
from k8slite.lab.journal.service_records import ServiceEndpoints
from k8slite.lab.journal.verdict import Check, Result, Verdict, Violation
from k8slite.lab.kits.service.suite.results import ServiceRow
from k8slite.lab.report import write_report
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.results import Results
from tests.browser import open_browser

pytestmark = [pytest.mark.tool("chromium"), pytest.mark.slow]

MARKUP = "</script><img src=x id=planted onerror=alert(1)>\"'&amp;"
MEMBERS = ("raftkv-1", "raftkv-2", "raftkv-3")

# Finds the pixels that have exactly a colour of the theme, in the right half of the plot.
PIXELS = """(name => {
  const probe = document.body.appendChild(document.createElement("i"));
  probe.style.color = `var(--${name})`;
  const wanted = getComputedStyle(probe).color.match(/\\d+/g).map(Number);
  const canvas = document.getElementById("canvas"), { width, height } = canvas;
  const { data } = canvas.getContext("2d").getImageData(0, 0, width, height), found = [];
  for (let at = 0; at < data.length; at += 4) {
    const [x, y] = [(at / 4) % width, Math.floor(at / 4 / width)];
    const matches = wanted.every((value, i) => Math.abs(value - data[at + i]) < 8);
    if (matches && data[at + 3] > 120 && x > width / 2) found.push([x, y]);
  }
  return found.slice(0, 50);
})"""


@pytest.fixture(scope="module")
def browser():
    with open_browser() as opened:
        yield opened


@pytest.fixture
def show(browser, tmp_path):
    def open_report(records, **window):
        journal = r.Journal(records)
        url = write_report(journal, judge(journal), tmp_path).as_uri()
        browser.open(url, **window)
        browser.settle()
        assert browser.requested == [url]

    yield open_report
    browser.settle()
    assert browser.problems == []


def shown_range(browser):
    text = browser.evaluate("document.getElementById('canvas').dataset.range")
    return [float(word) for word in text.split()]


def hover(browser, x, y):
    box = browser.box("#canvas")
    browser.mouse("Moved", box["x"] + x, box["y"] + y)
    browser.settle()
    return browser.text("#tooltip:not([hidden])")


def test_a_run_is_shown_with_verdict_failover_cluster_and_command(browser, show):
    show(sample_records())
    assert browser.text("#outcome") == "PASS"
    assert "(limit 2s)" in browser.text("#checks")
    assert browser.evaluate("document.body.dataset.requests") == "2000"
    for phase in ("Detection", "Election", "First commit", "Recovery of clients", "210ms"):
        assert phase in browser.text("#failovers")
    assert "Cannot tolerate a failure" in browser.text("#quorum")
    assert "killed" in browser.evaluate("document.querySelector('.member.silent').textContent")
    assert browser.text("#repeat code").startswith("k8slite chaos run leader-kill")


def test_the_banner_labels_the_description_and_states_the_measured_loss(browser, show):
    _, *records = split_brain()
    show([r.Run(always=False, scenario={"description": "No write is lost."}), *records])
    assert "No write is lost" not in browser.text(".banner p")
    assert "The scenario's description: No write is lost." in browser.text(".banner")
    assert "Lost writes\n40 (check: set)" in browser.text(".banner")


def test_the_banner_counts_requests_as_the_timeline_does_and_calls_separately(browser, show):
    outcomes = ["ok"] * 7 + ["fail", "fail", "unknown"]
    ops = [r.Op(t, t, t + 0.01, "set", "request", each) for t, each in enumerate(outcomes)]
    show([*split_brain(), DirectClient(0, "set", "0"), *ops])
    assert browser.evaluate("document.body.dataset.requests") == "10"
    figures = "Scheduled requests 10 Failed or unknown 3 Calls of all clients 201"
    assert figures in " ".join(browser.text(".banner").split())


def test_the_health_is_unknown_from_a_fault_until_the_next_status(browser, show):
    samples = [r.Member(t, "raftkv-1", "leader", 1) for t in (0, 6)]
    show([r.Run(), r.Health(0, []), *samples, r.FaultStarted(3, 1, "delay", "delay"), r.End(9)])
    box = browser.box("#canvas")
    tips = (hover(browser, box["width"] * share, box["height"] - 38) for share in (0.3, 0.6, 0.9))
    assert [tip.split()[0] for tip in tips] == ["Healthy", "Unknown", "Healthy"]


def test_failovers_and_faults_fit_a_phone(browser, show):
    show(sample_records(), width=375)
    assert not browser.is_cut_off("#failovers")
    assert not browser.is_cut_off("#faults")
    label = "getComputedStyle(document.querySelector('#failovers td:last-child'), '::before')"
    assert browser.evaluate(f"{label}.content") == '"Total"'


def test_a_suite_shows_its_cause_and_fix_on_a_phone(browser, tmp_path):
    cause = Diagnosis("terminatingPod", "the pod still got requests", "add a `preStop` sleep")
    violation = Violation(1, "3 of 300 requests failed", diagnoses=[cause])
    verdict = Verdict("rollout", [Check("errors", Result.FAIL, violation.text, (), violation)])
    row = ServiceRow(SuiteTest("rollout", "rollout"), verdict, Result.FAIL)
    page = tmp_path / "suite.html"
    page.write_text(Results("default/web", "k8slite chaos service", [row]).as_page())
    browser.open(page.as_uri(), width=375)
    assert "add a preStop sleep" in browser.text("#tests")
    assert not browser.is_cut_off("#tests")


def test_mouse_and_keys_zoom_and_move_through_the_run(browser, show):
    show(sample_records())
    whole = shown_range(browser)
    browser.click("#failovers button")
    start, end = shown_range(browser)
    assert 1.5 < start < 2 < 2.3 < end < 3
    assert "No leader" in browser.text("#quorum")
    assert "delay" not in browser.text("#event-list")

    browser.click("#zoom-reset")
    box = browser.box("#canvas")
    browser.drag((box["right"] - 300, box["y"] + 100), (box["right"] - 100, box["y"] + 100))
    start, end = shown_range(browser)
    assert 14 < start < 15.5 < 18 < end < 19

    browser.press("0")
    assert shown_range(browser) == whole
    browser.press("+")
    start, end = shown_range(browser)
    assert end - start == pytest.approx((whole[1] - whole[0]) / 2)
    told = []
    for _ in range(6):
        browser.press("n")
        told.append(browser.text("#spoken"))
    assert any("is the Raft leader in term 2" in sentence for sentence in told)


def test_one_failure_and_one_slow_request_stand_out_of_a_crowd(browser, show):
    def op(t, latency, outcome="ok", error=""):
        return r.Op(t, t, t + latency, "http", "request", outcome, error=error)

    crowd = [op(n / 1000, 0.001 + n % 97 / 1e4) for n in range(100_000)]
    show([r.Run(), *crowd, op(80.0005, 0.005, "fail", "refused"), op(70.0005, 3.0), r.End(100)])
    assert "failed after 5ms" in hover(browser, *browser.evaluate(f"{PIXELS}('fail')")[0])
    assert "refused" in browser.text("#tooltip")
    topmost = hover(browser, *browser.evaluate(f"{PIXELS}('accent')")[0])
    assert "ok after 3s" in topmost
    assert "Due at 70.00" in topmost


@pytest.mark.parametrize(
    ("links", "margin", "label"),
    [
        ([], "Can tolerate 1 failure", None),
        ([("raftkv-3", "*"), ("*", "raftkv-3")], "Cannot tolerate a failure", "cut"),
        ([("raftkv-1", "raftkv-2")], "Cannot tolerate a failure", "cut ↘"),
        ([("raftkv-1", "*"), ("*", "raftkv-1")], "No leader", "cut"),
        ([(a, b) for a in MEMBERS for b in MEMBERS if a != b], "Quorum lost", "cut"),
    ],
)
def test_the_margin_of_the_quorum_follows_the_links(browser, show, links, margin, label):
    roles = zip(MEMBERS, ("leader", "follower", "follower"), (90, 90, 75), strict=True)
    samples = [r.Member(0, name, role, 1, 90, applied) for name, role, applied in roles]
    show([r.Run(), *samples, r.FaultStarted(1, 1, "partition", "cut", links=links), r.End(3)])
    assert browser.text("#quorum .badge") == margin
    assert browser.evaluate("document.querySelector('.broken text')?.textContent") == label
    assert "lag 15" in browser.evaluate("document.querySelector('.diagram').textContent")


def test_a_late_sample_does_not_undo_what_a_member_has_reported(browser, show):
    won = r.RoleChanged(1, "raftkv-1", "leader", 3)
    show([r.Run(), won, r.Member(4, "raftkv-1", "candidate", 3), r.End(5)])
    assert "leader" in browser.evaluate("document.querySelector('.member').textContent")


def test_names_and_log_lines_stay_text(browser, show):
    text = MARKUP
    show(
        [
            r.Run(name=text, command=text, scenario={text: text}, about={text: text}),
            r.Member(0, text, "leader", 1),
            r.Member(0, "raftkv-1", text, 1),
            r.LeaseHeld(0, text, text, 1),
            r.Readiness(0, "node", text, "unready", text, text),
            r.Readiness(0, "pod", text, "unready", text, text),
            r.Health(0, [text]),
            r.FaultStarted(1, 1, text, text, [text], command=text, links=[(text, "*")]),
            r.FaultEvidence(1, 1, text),
            r.Op(1, 1, 2, text, "request", "fail", error=text),
            r.Step(1, 2, text, text),
            r.LogLine(2, text, text + "\ud800", "error"),
            r.Finding(2, text, "fail", text, [text], text),
            r.End(3),
        ]
    )
    browser.click("#event-logs")
    assert any(text in (hover(browser, 900, y) or "") for y in range(30, 120, 10))
    assert browser.evaluate("document.getElementById('planted')") is None
    assert browser.text("#outcome") == "FAIL"
    for selector in ("h1", ".violation", "#cluster", "#faults", "#event-list .log", "#repeat"):
        assert text in browser.text(selector), selector


def test_a_journal_with_only_its_first_line_is_drawn(browser, show):
    show([r.Run()])
    browser.click("#canvas")
    browser.press("+", "ArrowRight", "n")
    assert browser.text("#outcome") != "PASS"


def test_many_nodes_and_pods_fit_a_narrow_dark_window_with_the_unready_in_sight(browser, show):
    nodes = [r.Readiness(0, "node", f"node-{n}", "ready") for n in range(3, 1000)]
    pods = [r.Readiness(0, "pod", f"a/{'x' * 99}-{n}", "ready", "", "node-1") for n in range(500)]
    lost = r.Readiness(1, "node", "node-999", "unready", "NodeStatusUnknown")
    show([*sample_records(), *nodes, *pods, lost], width=360, dark=True)
    assert browser.evaluate("document.documentElement.scrollWidth") <= 360
    assert browser.box("#canvas")["height"] < 800
    assert browser.text(".chip.host.unready") == "node-999"

    background = "getComputedStyle(document.body).backgroundColor"
    dark = browser.evaluate(background)
    browser.click("#theme")
    assert browser.evaluate(background) != dark


def split_brain():
    """db-0 is cut off from 4 s on, and takes writes that the final read lacks."""
    old, new = pods = ("default/db-0", "default/db-1")
    calls = [
        r.Call(n / 20, n / 20 + 0.01, "set", str(n % 2), "add", "ok", 2 * n + 1, 2 * n + 2, "", n)
        for n in range(200)
    ]
    kept = [call.value for call in calls if call.process == "1" or not 4 <= call.t < 8]
    return [
        r.Run(always=False),
        r.LoadStarted(0, "set", "set", 20, "db"),
        *(r.ClientStarted(0, "set", str(n), pod) for n, pod in enumerate(pods)),
        r.AppState(0, "db", pods, [old]),
        r.FaultStarted(4, 1, "partition", "partition leader:db", [old]),
        r.AppState(5, "db", pods, pods),
        r.LogLine(6, f"{old}/db", MARKUP),
        r.FaultEvidence(8, 1, "dropped", True, [old], [new], [[[old], [new]]]),
        r.FaultEnded(8, 1),
        r.AppState(8.5, "db", pods, [new]),
        *calls,
        r.Call(10, 10.01, "set", "1", "read", "ok", 401, 402, result=kept),
        r.End(10.1),
    ]


def test_the_report_opens_with_the_application_and_its_lost_writes(browser, show):
    show(split_brain())
    assert browser.evaluate("document.querySelectorAll('main section[id]')[0].id") == "timeline"
    start, end = shown_range(browser)
    width = browser.box("#canvas")["width"]

    def column(t, first, last=290):
        x = 168 + (width - 168) * (t - start) / (end - start)
        return "\n".join(hover(browser, x, y) or "" for y in range(first, last, 15))

    during = column(6, 85)
    assert re.search(r"db-0: \d+ lost or wrong", during)
    assert re.search(r"db-1: \d+ ok", during)
    for words in ("db-0: leader", "db-1: leader", "db-0 and db-1 both lead, for 3.5s", MARKUP):
        assert words in during
    assert "lost" not in column(2, 100, 140)
    assert "add 80 -> ok, at db-0: lost" in column(4.005, 250, 310)
    assert "db-0 and db-1 are leaders of db at the same time" in browser.text("#event-list")


def test_a_removed_member_leaves_the_diagram_and_the_quorum(browser, show):
    roles = zip(MEMBERS, ("follower", "leader", "follower"), strict=True)
    show(
        [
            r.Run(),
            *(r.Readiness(0, "component", member, "ready") for member in MEMBERS),
            *(r.Member(0, member, role, 1) for member, role in roles),
            r.Readiness(1, "component", "raftkv-1", "gone"),
            r.RoleChanged(1.1, "raftkv-1", "pre-candidate", 1),
            r.End(10),
        ]
    )
    assert "2 of 2 in contact" in browser.text("#quorum")
    assert "raftkv-1" not in browser.text("#cluster-view")
    assert "raftkv-1 is removed" in browser.text("#event-list")


def test_endpoints_have_a_row_and_an_expired_lease_has_no_star(browser, show):
    lease = [r.LeaseHeld(0.0, "default/lock", "gone", 1), LeaseExpiry(0.0, "default/lock", True)]
    show([*sample_records(), ServiceEndpoints(0.0, "default/web", 0), *lease])
    assert "expired (gone)" in browser.text("#cluster-view")
    tips = (hover(browser, 600, y) for y in range(30, 130, 10))
    assert any("Ready endpoints of default/web: 0" in each for each in tips if each)


def test_an_applications_timeline_omits_the_nodes_and_system_pods_that_nothing_affected(
    browser, show
):
    pods = ["default/db-0", "kube-system/kube-dns-node-1", "kube-system/kube-proxy-node-2"]
    show(
        [
            r.Run(),
            r.AppState(0, "db", pods[:1], pods[:1]),
            *(r.Readiness(0, "pod", pod, "ready") for pod in pods),
            *(r.Readiness(0, "node", f"node-{n}", "ready") for n in (1, 2, 3)),
            r.FaultStarted(1, 1, "pause", "pause kubelet-3", ["kubelet-3"]),
            r.Readiness(8, "node", "node-2", "unready"),
            r.Readiness(8, "pod", pods[2], "unready"),
            r.End(10),
        ]
    )
    height = int(browser.box("#canvas")["height"])
    tips = (hover(browser, 100, y) or "" for y in range(30, height, 12))
    shown = set(re.findall(r"((?:default|kube-system)/[\w-]+|node-\d)\. A line", "\n".join(tips)))
    assert shown == {"node-2", "node-3", pods[0], pods[2]}
