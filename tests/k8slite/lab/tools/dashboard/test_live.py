"""`k8slite dashboard` on a cluster of real processes, in Chromium."""

import contextlib
import http.client
import json
import shlex
import signal
import subprocess
import sys
from urllib.parse import urlencode, urlsplit

import pytest
import yaml

from k8slite.lab.injection.processes.remote import RemoteFaults
from k8slite.lab.scenario.format import scenario_from
from k8slite.lab.scenario.steps import Inject
from k8slite.lab.worlds.processes.fixture import open_processes
from tests.browser import PATIENCE, open_browser
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

K8SLITE = [sys.executable, "-m", "k8slite.cli.main"]
READY = "!document.querySelector('#offers[inert], #offers [aria-disabled]')"


@pytest.fixture(scope="module")
def shared():
    with open_processes(nodes=1, runtime="fake") as cluster:
        yield cluster


@pytest.fixture
def cluster(shared):
    yield shared
    shared.heal()


@contextlib.contextmanager
def dashboard(cluster, *flags):
    command = [*K8SLITE, "dashboard", "--name", cluster.name, "-o", "json", *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            yield process, json.loads(process.stdout.readline())["url"]
        finally:
            process.kill()


def ask(url, method, path, headers=None, *, with_token=True, **query):
    parts = urlsplit(url)
    target = f"{path}?{urlencode(query)}&{parts.query if with_token else ''}"
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=PATIENCE)) as client:
        client.request(method, target, headers=headers or {})
        response = client.getresponse()
        return response.status, response.read().decode()


def active(cluster):
    return [each.fault.kind for each, _ in RemoteFaults(cluster.layout.socket).list_faults()]


@pytest.mark.tool("chromium")
def test_clicks_inject_and_heal_faults_and_are_saved_as_a_scenario(cluster, tmp_path):
    def inject(word):
        browser.wait(READY)
        browser.click(f"[data-inject={word}]")
        browser.wait_for_text(".faults", word)

    with dashboard(cluster) as (process, url), open_browser() as browser:
        browser.open(url)
        browser.call("Page.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
        browser.wait_for_text("#quorum", "Can tolerate 1 failure")
        browser.wait_for_text("#cluster", "node-1")
        browser.wait("document.body.dataset.requests > 5")
        browser.evaluate("document.getElementById('for').value = 'inf'")

        browser.click(".member.leader")
        inject("kill")
        browser.wait_for_text("#quorum", "Cannot tolerate a failure")
        browser.wait_for_text("#failovers", "kill raft-leader")
        browser.mouse("Moved", 0, 0)
        assert browser.text("#done code").startswith("k8slite chaos kill raft-leader --for")
        assert active(cluster) == ["kill"]
        browser.click("[data-heal]")
        browser.wait_for_text("#quorum", "Can tolerate 1 failure")
        assert active(cluster) == []

        browser.evaluate("document.querySelector('[data-peers]').focus()")
        browser.press("Enter")
        inject("delay")
        browser.wait_for_text(".broken", "delay")
        shown = browser.text("#done code")
        browser.click("#heal-all")
        eventually(lambda: not active(cluster))

        # The command that the page showed does the same, and the page shows what it did.
        browser.wait("!document.querySelector('.broken')")
        subprocess.run([*K8SLITE, *shlex.split(shown)[1:]], check=True, capture_output=True)
        browser.wait_for_text(".links", "control-plane-1 ⇄ control-plane-2: delay")

        browser.click("#save")
        saved = tmp_path / "recorded.yaml"
        # Chromium reserves the name with an empty file, and then moves the download over it.
        eventually(lambda: saved.exists() and saved.stat().st_size > 0)
        steps = scenario_from(yaml.safe_load(saved.read_text())).steps
        faults = [step.fault for step in steps if isinstance(step, Inject)]
        assert [fault.kind for fault in faults] == ["kill", "delay", "delay"]
        assert all(0 < fault.seconds < 3600 for fault in faults)
        assert browser.problems == []
        assert {urlsplit(each).netloc for each in browser.requested} <= {urlsplit(url).netloc, ""}

        inject("drop")
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE) == 0
        assert active(cluster) == ["delay"]  # that of the terminal is not the dashboard's to heal
        browser.wait_for_text("#health", "disconnected")


@pytest.mark.tool("chromium")
def test_a_double_click_hits_one_leader_and_the_outline_shows_the_next_victim(cluster):
    def outlined():
        return browser.evaluate("document.querySelector('.selected')?.dataset.target")

    with dashboard(cluster) as (_, url), open_browser() as browser:
        browser.open(url)
        browser.wait_for_text("#quorum", "Can tolerate 1 failure")
        browser.wait("!!document.querySelector('#health .pass')")
        browser.evaluate("document.getElementById('for').value = 'inf'")
        browser.click(".member.leader")
        first = outlined()
        browser.wait(READY)
        browser.click("[data-inject=pause]")
        browser.click("[data-inject=pause]", count=2)
        browser.wait_for_text(".faults", first)
        assert browser.text("#health .badge") != "healthy"

        step = json.dumps({"pause": {"target": "raft-leader", "for": "inf"}})
        assert ask(url, "POST", "/inject", step=step)[0] == 409
        browser.wait_for_text("#quorum", "Cannot tolerate a failure")
        assert active(cluster) == ["pause"]
        assert (second := outlined()) not in (first, None)

        browser.wait(READY)
        browser.click("[data-inject=pause]")
        browser.wait_for_text("#quorum", "Quorum lost")
        assert second in browser.text(".faults")
        assert browser.problems == []


def test_bad_requests_change_nothing_and_faults_end_with_a_killed_dashboard(cluster):
    step = json.dumps({"pause": {"target": "scheduler-1"}})
    with dashboard(cluster, "--rate", "0") as (process, url):
        assert urlsplit(url).hostname == "127.0.0.1"
        for path in ("/", "/update", "/scenario"):
            assert ask(url, "GET", path, with_token=False)[0] == 401
        assert ask(url, "POST", "/inject", with_token=False, step=step)[0] == 401
        assert ask(url, "POST", "/inject", {"Origin": "http://example.com"}, step=step)[0] == 403
        assert ask(url, "POST", "/inject", {"Host": "example.com"}, step=step)[0] == 403
        assert ask(url, "GET", "/inject", step=step)[0] == 405
        assert ask(url, "POST", "/inject", step="{")[0] == 400
        assert ask(url, "POST", "/inject", step='{"pause": "node-7"}')[0] == 409
        assert ask(url, "POST", "/heal", id="999")[0] == 404
        assert active(cluster) == []

        port = str(urlsplit(url).port)
        command = [*K8SLITE, "dashboard", "--name", cluster.name, "--port", port]
        second = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (second.returncode, second.stderr.count("is in use")) == (1, 1)

        assert ask(url, "POST", "/inject", step=step)[0] == 200
        assert active(cluster) == ["pause"]
        process.kill()
        eventually(lambda: not active(cluster))
