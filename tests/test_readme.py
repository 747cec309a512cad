"""The README can be pasted into a clean shell from top to bottom."""

import re
import subprocess
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
README = (ROOT / "README.md").read_text()
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```", re.MULTILINE | re.DOTALL)
# CI runs `make test` itself, so a dry run is enough here.
DRY_RUN_OF_TESTS = 'make() { [ "$1" != test ] || set -- --dry-run test; command make "$@"; }\n'
# The suites take minutes, and their examples fail on purpose. The tutorials' tests run them.
# The database's image needs Redis, which a clean shell may lack.
SUITE_HELP = (
    "k8slite() { case $2 in service | database | build-rootfs) "
    'set -- "$@" --help;; esac; command k8slite "$@"; }\n'
)


def test_every_code_block_is_pasted_or_marked_as_output():
    assert {language for language, _ in BLOCK.findall(README)} - {"text"} == {"sh"}
    assert re.findall(r"^    .*", BLOCK.sub("", README), re.MULTILINE) == []


@pytest.mark.long
@pytest.mark.machine
@pytest.mark.skipif(not (ROOT / ".venv/.setup").exists(), reason="needs `make setup`")
def test_the_commands_work_in_a_clean_shell():
    blocks = [block for language, block in BLOCK.findall(README) if language == "sh"]
    script = DRY_RUN_OF_TESTS + SUITE_HELP + "".join(blocks)
    # The paths of pytest's directories are too long for a cluster's sockets.
    with tempfile.TemporaryDirectory() as home:
        (clone := Path(home, "clone")).mkdir()
        for name in ("Makefile", ".ci", ".venv", "examples"):
            (clone / name).symlink_to(ROOT / name)
        env = {"HOME": home, "TMPDIR": home, "PATH": "/usr/bin:/bin", "K8SLITE_OFFLINE": "1"}
        options = {"cwd": clone, "env": env, "capture_output": True, "text": True}
        try:
            # On standard input, as when pasted: a command that read it would swallow the next ones.
            ran = subprocess.run(["timeout", "600", "bash", "-ex"], input=script, **options)
        finally:
            subprocess.run([ROOT / ".venv/bin/k8slite", "down"], **options)
        assert ran.returncode == 0, ran.stdout + ran.stderr
        assert f"+ {script.splitlines()[-1]}" in ran.stderr
        assert re.findall(r"^PASS ([\w-]+)", ran.stdout, re.MULTILINE) == ["demo", "leader-kill"]
        assert re.search(r"node-2 +Ready", ran.stdout)
        assert (clone / "build/report/report.html").exists()
