"""Runs .ci/setup with stand-ins for Python and the package managers, so nothing is installed."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
UTILITIES = "basename cat cp cut dirname grep head ln mkdir mktemp rm sha256sum sort"
PYTHON = """case "$*" in
'-m venv'*) rm -rf .venv; mkdir -p .venv/bin; cp "$0" .venv/bin/python ;;
'-m pip'*) [ ! -e offline ] ;;
*'version_info <'*) [ {minor} -ge 11 ] ;;
*ensurepip*) {has_venv} ;;
*-venv*) echo python3.{minor}-venv ;;
*) echo 3.{minor} ;;
esac"""


class Machine:
    """A Debian with Python 3.12 and no optional program, as a non-root user sees it."""

    def __init__(self, directory):
        self.clone, self.bin, self._log = (directory / each for each in ("my clone", "bin", "log"))
        shutil.copytree(ROOT / ".ci", self.clone / ".ci")
        for name in ("pyproject.toml", "requirements.lock"):
            shutil.copy(ROOT / name, self.clone)
        script = self.clone / ".ci/setup"  # must not find this machine's programs
        script.write_text(script.read_text().replace(":/usr/sbin:/sbin", ""))
        self.bin.mkdir()
        for name in UTILITIES.split():
            (self.bin / name).symlink_to(shutil.which(name))
        self.add("uname", "echo Linux")
        self.add("id", "echo 1000")
        self.add("apt-get")
        self.add_python("python3", 12)

    def add(self, name, script=""):
        (self.bin / name).write_text(f'#!/bin/sh\necho "{name} $*" >>{self._log}\n{script}\n')
        (self.bin / name).chmod(0o755)

    def add_python(self, name, minor, has_venv="true"):
        self.add(name, PYTHON.format(minor=minor, has_venv=has_venv))

    def setup(self, *words, code=0, **variables):
        """Run the script, and return what it told the user."""
        self._log.write_text("")
        command, env = [self.clone / ".ci/setup", *words], {"PATH": self.bin, **variables}
        ran = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60)
        assert ran.returncode == code, ran.stderr
        return ran.stderr

    def calls(self, pattern):
        """The matching commands of the last run."""
        return [line for line in self._log.read_text().splitlines() if re.search(pattern, line)]


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


def test_macos_is_sent_to_the_container_before_anything_is_installed(machine):
    machine.add("uname", "echo Darwin")
    assert "docs/start/install.md" in machine.setup("demo", code=1)
    assert machine.calls("python|apt-get") == []


def test_a_non_root_user_gets_the_command_for_the_missing_packages(machine):
    machine.add("crun")
    assert machine.setup("demo").endswith(
        "sudo apt-get install --no-remove --no-install-recommends iptables busybox-static\n"
    )
    assert machine.calls("apt-get") == []
    (machine.bin / "apt-get").rename(machine.bin / "dnf")
    assert machine.setup("demo").endswith("sudo dnf install iptables-nft busybox\n")


def test_root_installs_what_a_users_run_had_to_skip(machine):
    machine.setup("demo")
    machine.add("id", "echo 0")
    machine.setup("demo")
    assert machine.calls("apt-get .* install .* runc iptables busybox-static")
    assert machine.calls("-m (pip|venv)") == []


def test_a_conflicting_package_is_skipped_and_nothing_is_removed(machine):
    machine.add("id", "echo 0")
    machine.add("apt-get", 'case "$*" in *mariadb*) exit 100; esac')
    assert "continuing without mariadb-server-core" in machine.setup("campaigns")
    assert machine.calls("recommends chromium$")
    assert machine.calls("apt-get .* install") == machine.calls("--no-remove")


def test_make_test_installs_no_heavy_program(machine):
    machine.add("id", "echo 0")
    for name in ("micromamba", "dpkg", "npm"):
        machine.add(name)
    heavy = "qemu|chromium|mariadb|postgresql|redis|etcd|zsh|fish|npm"
    machine.setup()
    assert machine.calls(heavy) == []
    machine.setup("long")
    assert all(machine.calls(each) for each in heavy.split("|"))


def test_only_the_campaigns_install_go_and_maven(machine):
    machine.add("id", "echo 0")
    machine.add("micromamba")
    machine.add("go", "echo go version go1.19.8 linux/amd64")
    machine.setup("long")
    assert machine.calls("maven|jdk|go-nocgo") == []
    machine.setup("campaigns")
    assert machine.calls("default-jdk-headless maven")
    assert machine.calls("go-nocgo")
    (machine.clone / ".venv/bin/go").unlink(missing_ok=True)
    machine.add("go", "echo go version go1.26.0 linux/amd64")
    machine.setup("campaigns")
    assert machine.calls("go-nocgo") == []


def test_failed_downloads_are_retried(machine):
    (machine.clone / "offline").touch()
    assert "run make test-long again" in machine.setup("long", code=1)
    (machine.clone / "offline").unlink()
    machine.add("micromamba", "exit 1")
    assert "continuing without traefik" in machine.setup("long")
    assert machine.calls("-m pip")
    machine.setup("long")
    assert machine.calls("micromamba .* traefik")


@pytest.mark.parametrize(("minor", "has_venv"), [(10, "true"), (12, "false")])
def test_another_python_is_found_if_the_default_one_is_unusable(machine, minor, has_venv):
    machine.add_python("python3", minor, has_venv)
    machine.add_python("python3.11", 11)
    machine.add_python("python3.19", 19)
    machine.setup("demo")
    assert machine.calls("python3.19 -m venv")


def test_without_a_usable_python_the_error_says_what_to_do(machine):
    machine.add_python("python3", 10)
    assert "make demo PYTHON=" in machine.setup("demo", code=1)
    assert "found none at /no/python" in machine.setup("demo", code=1, PYTHON="/no/python")
    machine.add_python("python3", 12, has_venv="false")
    assert machine.setup("demo", code=1).endswith(" python3.12-venv\n")


def test_libraries_are_installed_again_only_after_a_change(machine):
    def installs(*words, **variables):
        machine.setup(*words, **variables)
        return bool(machine.calls("-m pip"))

    assert [installs("demo"), installs("demo")] == [True, False]
    assert [installs("tests"), installs("demo")] == [True, False]
    (machine.clone / ".ci/demo.lock").write_text("changed")
    assert installs("demo")
    machine.add_python("other", 14)
    assert [installs("demo", PYTHON="other"), installs("demo")] == [True, False]
    machine.clone = machine.clone.rename(machine.clone.with_name("moved"))
    assert installs("demo")


@pytest.mark.tool("shellcheck")
def test_the_scripts_pass_shellcheck():
    subprocess.run(["shellcheck", ".ci/setup", ".ci/run"], cwd=ROOT, check=True)
