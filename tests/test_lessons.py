"""Follows the lessons of the manual as a reader would, and compares what their commands print.

A block of YAML, sh or Python that begins with `# NAME` is saved under that name, and one with
`# append to NAME` is added to it. Other such blocks are only illustrations.
In a console block, `$ ` begins a command, and `...` stands for any text.
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.test_docs import ROOT, anchor_of

BLOCK = re.compile(r"^```(yaml|sh|python|console)\n(.*?)^```", re.MULTILINE | re.DOTALL)
NUMBER = re.compile(r"\d+(?:[.,]\d+)*(?:m(?=s\b))?")
"""Includes the prefix of `ms`, because a duration's unit depends on its value."""
FAILOVER = re.compile(r"\b1\.\d s\b")
"""Simulated failovers depend on random timeouts, which any change to the server draws anew."""
WHEN_BUSY = re.compile(
    r"^.*(?:note: this machine is busy|still running the steps).*\n", re.MULTILINE
)
"""These progress lines can come between any two others."""


class Terminal:
    """Runs commands in a home of their own, and keeps what a shell would keep between them."""

    def __init__(self, home):
        self.home, self.exports, self.code = home, [], 0
        elsewhere = ("K8SLITE_HOME", "XDG_DATA_HOME", "KUBECONFIG")
        self.environment = {
            name: text for name, text in os.environ.items() if name not in elsewhere
        }
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.environment |= {"HOME": str(home), "PATH": path}

    def run(self, command):
        script = "; ".join([*self.exports, f"(exit {self.code})", command])
        ran = subprocess.run(
            ["bash", "-c", script],
            cwd=self.home,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=600,
        )
        self.code = ran.returncode
        if command.startswith("export "):
            self.exports.append(command)
        return ran.stdout


@pytest.fixture
def terminal():
    # The paths of pytest's directories are too long for the sockets of a cluster.
    with tempfile.TemporaryDirectory() as home:
        terminal = Terminal(Path(home))
        yield terminal
        if (terminal.home / ".local/share/k8slite/local").exists():
            terminal.run("k8slite down")


def text_of(lesson):
    """The text of a page, or for `PAGE#ANCHOR` that of one section with its subsections."""
    page, _, anchor = lesson.partition("#")
    text = (ROOT / page).read_text()
    if not anchor:
        return text
    headings = list(re.finditer(r"^(##+) (.+)$", text, re.MULTILINE))
    (first,) = (found for found in headings if anchor_of(found[2]) == anchor)
    later = headings[headings.index(first) + 1 :]
    end = next((found.start() for found in later if len(found[1]) <= len(first[1])), None)
    return text[first.start() : end]


def commands_of(lesson, home):
    """Yield each command with the output that the lesson shows, and save the files before it."""
    for language, block in BLOCK.findall(text_of(lesson)):
        if language != "console":
            if named := re.match(r"# (append to )?(\S+)\n", block):
                with open(home / named[2], "a" if named[1] else "w") as file:
                    file.write(block)
        else:
            for part in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
                command, _, shown = part.partition("\n")
                yield command, shown


def shows(shown, printed, *, same_numbers):
    """Whether the output is as shown. The widths of columns may differ."""
    varying = FAILOVER if same_numbers else NUMBER
    shown, printed = varying.sub("0", shown), varying.sub("0", WHEN_BUSY.sub("", printed))
    parts = (re.escape(" ".join(part.split())) for part in shown.split("..."))
    return re.fullmatch(".*".join(parts), " ".join(printed.split())) is not None


def follow(lesson, terminal, *, same_numbers=False, before=()):
    """Run a page's commands. `before` maps a command to what the page assumes to have happened."""
    before = dict(before)
    assert "\n$ " in text_of(lesson), "the lesson has no commands"
    for command, shown in commands_of(lesson, terminal.home):
        if preparation := before.pop(command, None):
            said = terminal.run(preparation)
            assert terminal.code == 0, f"$ {preparation}\n{said}"
        printed = terminal.run(command)
        print(f"$ {command}", *re.findall("^(?:PASS|FAIL) .*", printed, re.MULTILINE), sep="\n")
        exact = same_numbers or command == "echo $?"
        assert shows(shown, printed, same_numbers=exact), f"$ {command}\n{printed}"
    assert not before, "the page no longer has these commands"


def test_output_is_compared_by_its_words_and_their_order():
    shown = "...\nerrors  fail  29.3%\n...\nFAIL ...\n"
    assert shows(shown, "a\nerrors fail 31%\nFAIL x\n", same_numbers=False)
    assert not shows(shown, "a\nerrors fail 31%\nFAIL x\n", same_numbers=True)
    assert not shows(shown, "a\nerrors pass 31%\nFAIL x\n", same_numbers=False)
    assert not shows(shown, "FAIL x\nerrors fail 31%\n", same_numbers=False)
    assert shows("outage 1.18s", "outage 412ms", same_numbers=False)
    assert not shows("outage 1.18s", "outage 412", same_numbers=False)
    assert shows("a\nb\n", "a\n  still running the steps (4s)\nb\n", same_numbers=False)
    assert not shows("", "error: no such cluster\n", same_numbers=False)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.tool("kubectl")
def test_first_cluster(terminal):
    follow("docs/start/first-cluster.md", terminal)


@pytest.mark.long
@pytest.mark.slow
def test_first_experiment(terminal):
    follow("docs/scenarios/first-scenario.md", terminal)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.campaign  # beside the lanes of CI it can be starved, and so inconclusive
def test_first_experiment_has_the_same_verdicts_in_containers(terminal):
    rows = []
    for command, _ in commands_of("docs/scenarios/first-scenario.md", terminal.home):
        if "--simulate" in command:
            printed = terminal.run(command.replace("--simulate", ""))
            rows.append(re.search(r"^errors +(\w+) +errors ([\d.]+)%.*", printed, re.MULTILINE))
            assert rows[-1], printed
    before, after = rows
    assert (before[1], after[1]) == ("fail", "pass"), (before[0], after[0])
    assert float(before[2]) > float(after[2])


@pytest.mark.lengthy
@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("curl")
@pytest.mark.tool("jq")
def test_first_application(terminal):
    follow("docs/scenarios/lost-writes.md", terminal)


@pytest.mark.lengthy
@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.campaign
def test_first_service(terminal):
    follow("docs/testing/services.md#try-it", terminal)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.campaign
def test_first_leader(terminal):
    (terminal.home / "examples").symlink_to(ROOT / "examples")
    follow("docs/testing/leaders.md#try-it", terminal)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("redis-server")
@pytest.mark.campaign
def test_first_database(terminal):
    (terminal.home / "examples").symlink_to(ROOT / "examples")
    follow("docs/testing/databases.md#try-it", terminal)


@pytest.mark.long
@pytest.mark.slow
def test_first_quorum(terminal):
    follow("docs/quorums/sizing.md#place-the-members", terminal, same_numbers=True)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.campaign
def test_first_quorum_benchmark(terminal):
    lesson = (ROOT / "docs/quorums/sizing.md").read_text()
    command, shown = re.search(r"```text\n\$ (.*?)\n(.*?)```", lesson, re.DOTALL).groups()
    printed = terminal.run(f"{command} --rounds 1")
    assert terminal.code == 0, printed
    # The estimate is left out on a machine with enough cores.
    label = re.compile(r"^  (?!on separate hosts)(\S.*?)  ", re.MULTILINE)
    assert label.findall(printed) == label.findall(shown) != []
    assert "Recommended for raftkv" in printed
    assert printed.count("Going from") == 2


@pytest.mark.lengthy
@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("curl")
@pytest.mark.tool("jq")
@pytest.mark.campaign
def test_first_search(terminal):
    earlier = "docs/scenarios/lost-writes.md"
    list(commands_of(earlier, terminal.home))  # saves its files
    follow("docs/scenarios/search.md", terminal)


@pytest.mark.lengthy
@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.tool("kubectl")
@pytest.mark.campaign  # three runs on real clusters take minutes
def test_first_operator(terminal):
    follow("docs/testing/explorer.md#test-an-operator-while-the-store-fails", terminal)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.parametrize(
    "page",
    [
        "docs/evidence/realism.md#check-that-a-result-carries-over-to-production",
        "docs/quorums/sizing.md#choosing-an-election-timeout",
    ],
)
def test_the_simulated_samples_have_the_figures_that_they_show(page, terminal):
    follow(page, terminal, same_numbers=True)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.campaign
def test_drills(terminal):
    before = {
        "k8slite chaos run kill-during-membership-change --name local": "k8slite up --detach",
        "k8slite up --detach --fast --nodes 0": "k8slite down",
    }
    follow("docs/testing/drills.md#try-it", terminal, before=before)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("kubectl")
@pytest.mark.campaign
def test_operating(terminal):
    terminal.run("export KUBECONFIG=~/.local/share/k8slite/local/kubeconfig")
    move_leader = "k8slite store exec -- raftkv member move-leader"
    killed = (
        f"k8slite up --detach && {move_leader} raftkv-3"
        " && k8slite chaos kill raftkv-1 --for 5m --no-wait"
    )
    follow(
        "docs/start/troubleshooting.md#status-and-health",
        terminal,
        before={"k8slite status": killed},
    )
    before = {
        "k8slite node rules node-1 | grep default/web": (
            f"k8slite chaos heal && kubectl apply -f {ROOT}/examples/web.yaml"
            " && kubectl rollout status deployment/web && k8slite wait"
            " && until k8slite node rules node-1 | grep -q 'web:http cluster IP'; do sleep 1; done"
        ),
        "k8slite store exec -- raftkv status": f"{move_leader} raftkv-1",
    }
    follow("docs/start/troubleshooting.md#looking-inside-a-cluster", terminal, before=before)
    three = "k8slite scale --control-planes 3 && k8slite wait"
    before = {"k8slite chaos kill raftkv-3 --for inf": three}
    follow("docs/clusters/operations.md", terminal, before=before)
