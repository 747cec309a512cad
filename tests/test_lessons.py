"""Follows the lessons of the manual as a reader would, and compares what their commands print.

A block of YAML, sh or Python that begins with `# NAME` is saved under that name, and one with
`# append to NAME` is added to it.
In a console block, `$ ` begins a command, and `...` stands for any text.
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

DOCS = Path(__file__).parents[1] / "docs"
BLOCK = re.compile(r"^```(yaml|sh|python|console)\n(.*?)^```", re.MULTILINE | re.DOTALL)
NUMBER = re.compile(r"\d+(?:[.,]\d+)*(?:m(?=s\b))?")
"""Includes the prefix of `ms`, because a duration's unit depends on its value."""
FAILOVER = re.compile(r"\b1\.\d s\b")
"""Simulated failovers depend on random timeouts, which any change to the server draws anew."""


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


def commands_of(lesson, home):
    """Yield each command with the output that the lesson shows, and save the files before it."""
    for language, block in BLOCK.findall((DOCS / lesson).read_text()):
        if language != "console":
            append, name = re.match(r"# (append to )?(\S+)\n", block).groups()
            with open(home / name, "a" if append else "w") as file:
                file.write(block)
        else:
            for part in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
                command, _, shown = part.partition("\n")
                yield command, shown


def shows(shown, printed, *, same_numbers):
    """Whether the output is as shown. The widths of columns may differ."""
    varying = FAILOVER if same_numbers else NUMBER
    shown, printed = varying.sub("0", shown), varying.sub("0", printed)
    parts = (re.escape(" ".join(part.split())) for part in shown.split("..."))
    return re.fullmatch(".*".join(parts), " ".join(printed.split())) is not None


def follow(lesson, terminal, *, same_numbers=False):
    for command, shown in commands_of(lesson, terminal.home):
        printed = terminal.run(command)
        print(f"$ {command}", *re.findall("^(?:PASS|FAIL) .*", printed, re.MULTILINE), sep="\n")
        exact = same_numbers or command == "echo $?"
        assert shows(shown, printed, same_numbers=exact), f"$ {command}\n{printed}"


def test_output_is_compared_by_its_words_and_their_order():
    shown = "...\nerrors  fail  29.3%\n...\nFAIL ...\n"
    assert shows(shown, "a\nerrors fail 31%\nFAIL x\n", same_numbers=False)
    assert not shows(shown, "a\nerrors fail 31%\nFAIL x\n", same_numbers=True)
    assert not shows(shown, "a\nerrors pass 31%\nFAIL x\n", same_numbers=False)
    assert not shows(shown, "FAIL x\nerrors fail 31%\n", same_numbers=False)
    assert shows("outage 1.18s", "outage 412ms", same_numbers=False)
    assert not shows("outage 1.18s", "outage 412", same_numbers=False)
    assert not shows("", "error: no such cluster\n", same_numbers=False)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.tool("kubectl")
def test_first_cluster(terminal):
    follow("first-cluster.md", terminal)


@pytest.mark.long
@pytest.mark.slow
def test_first_experiment(terminal):
    follow("first-experiment.md", terminal)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.campaign  # beside the lanes of CI it can be starved, and so inconclusive
def test_first_experiment_has_the_same_verdicts_in_containers(terminal):
    rows = []
    for command, _ in commands_of("first-experiment.md", terminal.home):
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
    follow("first-application.md", terminal)


@pytest.mark.lengthy
@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.campaign
def test_first_service(terminal):
    follow("first-service.md", terminal)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.campaign
def test_first_leader(terminal):
    (terminal.home / "examples").symlink_to(DOCS.with_name("examples"))
    follow("first-leader.md", terminal)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("redis-server")
@pytest.mark.campaign
def test_first_database(terminal):
    (terminal.home / "examples").symlink_to(DOCS.with_name("examples"))
    follow("first-database.md", terminal)


@pytest.mark.long
@pytest.mark.slow
def test_first_quorum(terminal):
    follow("first-quorum.md", terminal, same_numbers=True)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.campaign
def test_first_quorum_benchmark(terminal):
    lesson = (DOCS / "first-quorum.md").read_text()
    command, shown = re.search(r"```text\n\$ (.*?)\n(.*?)```", lesson, re.DOTALL).groups()
    printed = terminal.run(f"{command} --rounds 1")
    assert terminal.code == 0, printed
    # The estimate is left out on a machine with enough cores.
    label = re.compile(r"^  (?!on separate hosts)(\S.*?)  ", re.MULTILINE)
    rows = iter(label.findall(printed))  # Newer releases may print rows that the recording lacks.
    assert label.findall(shown)
    assert all(row in rows for row in label.findall(shown))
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
    list(commands_of("first-application.md", terminal.home))  # saves its files
    follow("first-search.md", terminal)


@pytest.mark.lengthy
@pytest.mark.slow
@pytest.mark.long
@pytest.mark.machine
@pytest.mark.tool("kubectl")
@pytest.mark.campaign  # three runs on real clusters take minutes
def test_first_operator(terminal):
    follow("first-operator.md", terminal)
