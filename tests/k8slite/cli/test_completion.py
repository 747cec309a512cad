"""TAB completes `k8slite` and `raftkv`: what it offers, and what real shells make of that."""

from __future__ import annotations

import contextlib
import functools
import io
import os
import pty
import select
import signal
import socket
import subprocess
import sys
from pathlib import Path

import argcomplete
import pytest

from k8slite.cli.main import main as k8slite
from k8slite.cluster.settings.node_settings import NodeSettings
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout, find
from k8slite.lab.scenario.files import shipped
from k8slite.lab.targets.notation import parse_target
from raftkv.cli import main as raftkv

PATIENCE_SECONDS = 120


@pytest.fixture(autouse=True)
def _clusters_and_files(tmp_path, monkeypatch):
    """The stopped cluster `lab`, and a working directory with awkward names."""
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "clusters"))
    monkeypatch.setenv("HOME", str(tmp_path))
    nodes = NodeSettings(name="big", zone="east"), NodeSettings(name="lab-worker")
    layout = find("lab")
    layout.claim("lab")
    spec = ClusterSpec(name="lab", control_planes=5, nodes=3, node_settings=nodes)
    layout.write(spec, Place(port=0, slot=0, first_port=0))
    (tmp_path / "work/my dir").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "work")
    for name in ("my dir/a=b: c.yaml", "notes.txt", "odd $(x)'s.yml"):
        Path(name).touch()


class Finder(argcomplete.CompletionFinder):
    def _init_debug_stream(self):
        """Leave the file descriptor 9 to pytest."""


def offers(line: str) -> list[str]:
    """What the program answers to a TAB at the end of the line."""
    answer = io.StringIO()
    with pytest.MonkeyPatch.context() as patch:
        finder = functools.partial(Finder(), exit_method=sys.exit, output_stream=answer)
        patch.setattr(argcomplete, "autocomplete", finder)
        asked = {"_ARGCOMPLETE": "1", "COMP_LINE": line, "COMP_POINT": str(len(line))}
        plain = {"_ARGCOMPLETE_SHELL": "fish", "_ARGCOMPLETE_SUPPRESS_SPACE": "1"}
        for name, value in (asked | plain).items():
            patch.setenv(name, value)
        with pytest.raises(SystemExit, match="0"):
            (raftkv if line.startswith("raftkv") else k8slite)([])
    return answer.getvalue().split("\v") if answer.getvalue() else []


@pytest.mark.mostly_long(8)
@pytest.mark.parametrize(
    ("line", "wanted"),
    [
        ("k8slite sta", ["start", "status"]),
        ("k8slite chaos par", ["partition"]),
        ("k8slite bench sch", ["scheduler"]),
        ("k8slite up --no", ["--nodes", "--node-cidr", "--no-restart"]),
        ("k8slite up --proxy ip", ["iptables", "ipvs"]),
        ("k8slite up --runtime f", ["fake"]),
        ("k8slite up --store=m", ["--store=memory"]),
        ("k8slite up --nodes ", []),
        ("k8slite up --dir ", ["my dir/"]),
        ("k8slite up --config ~/work/n", ["~/work/notes.txt"]),
        ("k8slite down --name ", ["lab"]),
        ("k8slite restore --name ", []),
        ("k8slite logs super", ["supervisor"]),
        ("k8slite restart --name lab b", ["big"]),
        ("k8slite cloud delete --name lab ", ["big", "lab-worker", "node-3"]),
        ("k8slite chaos kill raftkv-", ["raftkv-1", "raftkv-2", "raftkv-3"]),
        ("k8slite chaos kill --name lab raftkv-5", ["raftkv-5"]),
        ("k8slite chaos kill --name ../x node-1,raft-l", ["node-1,raft-leader"]),
        ("k8slite chaos kill apiserver-l", []),
        ("k8slite chaos kill --name lab pod:", []),
        ("k8slite chaos heal --name lab lab-", ["lab-worker"]),
        ("k8slite chaos partition --name lab node-1 zone:", ["zone:east", "zone:local-a"]),
        ("k8slite chaos partition --name lab node-1 --group host:b", ["host:big"]),
        ("k8slite chaos partition --shape h", ["halves"]),
        ("k8slite chaos run leader-kill n", ["network-add-on", "node-loss"]),
        ("k8slite chaos search o", ["odd $(x)'s.yml"]),
        ("k8slite chaos search x --faults fair,cor", ["fair,corrupt"]),
        ("k8slite chaos check n", ["notes.txt"]),
        ("k8slite chaos check x --workload q", ["queue"]),
        ("k8slite chaos check x --isolation sn", ["snapshot-isolation"]),
        ("k8slite chaos client po", ["postgresql"]),
        ("k8slite chaos api conf", ["conflict"]),
        ("raftkv member m", ["move-leader"]),
        ("raftkv put key - --le", ["--lease"]),
        ("raftkv plan --he", ["--help"]),
        ("raftkv bench quorum --siz", ["--sizes"]),
        ("raftkv serve --data-dir ", ["my dir/"]),
        ("raftkv snapshot export x n", ["notes.txt"]),
    ],
)
def test_what_is_offered(line, wanted):
    assert offers(line) == wanted


def test_all_shipped_scenarios_are_offered():
    assert offers("k8slite chaos scenarios ") == sorted(shipped())


def test_all_offered_targets_are_targets():
    targets = [each for each in offers("k8slite chaos pause --name lab ") if each[-1] != ":"]
    assert {"raft-leader", "node-any", "control-plane-5", "kubelet-3"} <= {*targets}
    assert all(map(parse_target, targets))


@pytest.mark.long
@pytest.mark.machine
@pytest.mark.slow
def test_pods_labels_and_leases_come_from_a_cluster_that_answers(monkeypatch):
    from k8slite.lab.worlds.fixtures.rest import Rest

    monkeypatch.setattr("k8slite.cli.completion.API_SECONDS", PATIENCE_SECONDS)
    program = [sys.executable, "-m", "k8slite.cli.main"]
    try:
        flags = ["--detach", "--api-only", "--store", "memory"]
        subprocess.run([*program, "up", *flags], check=True, timeout=PATIENCE_SECONDS)
        with contextlib.closing(Rest(layout := find("local"))) as rest:
            named = {"metadata": {"name": "web-0", "labels": {"example.com/app": "web"}}}
            pod = {**named, "spec": {"containers": [{"name": "c", "image": "i"}]}}
            account = {"metadata": {"name": "default"}}
            rest.request("POST", "/api/v1/namespaces/default/serviceaccounts", account)
            rest.request("POST", "/api/v1/namespaces/default/pods", pod)
            rest.request("POST", "/apis/coordination.k8s.io/v1/namespaces/default/leases", named)
        assert offers("k8slite chaos kill pod:") == ["pod:default/web-0"]
        assert offers("k8slite chaos kill pods:d") == ["pods:default/example.com/app=web"]
        assert offers("k8slite chaos kill lease:d") == ["lease:default/web-0"]

        spec, _ = layout.read()
        with socket.create_server(("127.0.0.1", 0)) as silent, monkeypatch.context() as patch:
            place = Place(port=silent.getsockname()[1], slot=0, first_port=0)
            patch.setattr(Layout, "read", lambda _: (spec, place))
            patch.setattr("k8slite.cli.completion.API_SECONDS", 0.1)
            assert offers("k8slite chaos kill pod:") == []
    finally:
        subprocess.run([*program, "down"], timeout=PATIENCE_SECONDS)


@pytest.mark.slow
def test_other_commands_import_nothing_for_completion():
    program = (
        "import sys, k8slite.cli.command as k, raftkv.cli.command as r;"
        "k.main(['status']), r.build_parser();"
        "print({'argcomplete', 'k8slite.cli.completion'} & {*sys.modules})"
    )
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert ran.stdout == "set()\n", ran.stderr


# --- in real shells ------------------------------------------------------------------------------

SHELLS = {
    "bash": (["--norc"], "source <({} completion bash)"),
    "zsh": (["-f"], "bindkey -e; (( $+_comps )) || {{ autoload compinit; compinit -u -D }}; "
            "source <({} completion zsh)"),
    "fish": (["--no-config", "--private"], "{} completion fish | source"),
}  # fmt: skip
# What is typed, and the last arguments that the shell then passes on.
TYPED = {
    "k8slite chaos parti\t--name=l\tzone:e\thost:b\t": "partition|--name=lab|zone:east|host:big",
    "k8slite chaos run my\ta\tod\tleader-k\t": "my dir/a=b: c.yaml|odd $(x)'s.yml|leader-kill",
    "k8slite up --config my\\ dir/a=b:\t": "--config|my dir/a=b: c.yaml",
    "k8slite up --config 'my dir/a\t": "--config|my dir/a=b: c.yaml",
    "k8slite chaos kill lea\tx": "kill|lease:x",
    "k8slite up --nodes no\t": "--nodes|no",
    "raftkv snap\t": "snapshot",
}


def typed_into(shell: str, lines: list[str]) -> str:
    """Run an interactive shell on a terminal until the lines end it. Returns what it has shown."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    env = {name: value for name, value in os.environ.items() if not name.startswith("XDG_")}
    ours, theirs = pty.openpty()
    command = ["setsid", "--ctty", shell, *SHELLS[shell][0], "-i"]
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
    shown = b""
    with subprocess.Popen(command, env=env | {"PATH": path, "TERM": "vt100"}, **streams) as process:
        os.close(theirs)
        try:
            # A line is typed only at its prompt, since a terminal interprets keys in between.
            prompt = "function fish_prompt; printf 'ready%s' :; end" if shell == "fish" else ""
            for count, line in enumerate([prompt or "PS1='ready'':'", *lines], 1):
                os.write(ours, f"{line}; printf 'done%s' {count}.\n".encode())
                while b"ready:" not in shown.partition(b"done%d." % count)[2]:
                    assert select.select([ours], [], [], PATIENCE_SECONDS)[0], shown
                    shown += os.read(ours, 65536)
        finally:
            process.send_signal(signal.SIGKILL)
            os.close(ours)
    return shown.decode(errors="replace")


@pytest.mark.long
@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("shell", [pytest.param(s, marks=pytest.mark.tool(s)) for s in SHELLS])
def test_a_shell_inserts_what_is_offered(shell, tmp_path):
    record = tmp_path / "record"
    record.write_text('#!/bin/sh\nIFS="|"; printf "%s\\n" "$*" >> "$HOME/arguments"\n')
    record.chmod(0o755)
    cases = dict(TYPED)
    if shell == "bash":
        cases["k8slite up --config $HOME/work/no\t"] = f"{tmp_path}/work/notes.txt"
    install = [SHELLS[shell][1].format(program) for program in ("k8slite", "raftkv")]
    # Ctrl-A and Ctrl-E put the recorder in front of the completed line.
    shown = typed_into(shell, [*install, *(f"{keys}\x01~/record \x05" for keys in cases)])
    passed = (tmp_path / "arguments").read_text().splitlines()
    ends = [line[-len(end) :] for line, end in zip(passed, cases.values(), strict=True)]
    assert ends == list(cases.values()), shown
    assert "error" not in shown.lower()
