"""The suites and their workers run every test once, and hide no failure."""

import os
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.failures import recorded
from tests.lanes import fingerprint, repeat_failures
from tests.sharing import BACKGROUND, HOST, ISOLATED, Batch, may_start
from tests.suites import SUITES
from tests.waiting import eventually

ROOT = Path(__file__).parents[1]
PYTEST = (sys.executable, "-m", "pytest", "-q")
CONFTEST = """
from tests import workers
from tests.conftest import *

workers.NICENESS = 0  # these tests do have deadlines

def pytest_runtest_call(item):
    with open("runs", "a") as runs:
        print(item.name.removeprefix("test_"), file=runs)
"""
ONE_OF_EACH_SUITE = """
def test_short(): pass
@mark.long
@mark.simulated
def test_long(): pass
@mark.campaign
def test_campaigns(): pass
@mark.campaign
@mark.vm
def test_machines(): pass
"""
BROKEN = """
@mark.parametrize("word", ["a b@c"])
def test_broken(word):
    assert os.path.exists("mended"), "not mended"
"""
pytestmark = [pytest.mark.slow, pytest.mark.long]


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_ADDOPTS", f"--basetemp={tmp_path}/tmp")
    shutil.copy(ROOT / "pyproject.toml", ".")
    Path("conftest.py").write_text(CONFTEST)
    Path("tests").mkdir()


def write(**files):
    imports = "import os, time\nfrom pytest import fixture, mark\nfrom tests.waiting import *\n"
    for name, text in files.items():
        Path(f"tests/test_{name}.py").write_text(imports + text)


def run(*words, code=0):
    """Run pytest. Returns the tests that it started, and the ended process."""
    Path("runs").write_text("")
    done = subprocess.run([*PYTEST, *words], capture_output=True, text=True)
    assert done.returncode == code, done.stdout + done.stderr
    return sorted(recorded(Path("runs"))), done


@pytest.mark.parametrize("suite", SUITES)
def test_each_test_is_in_exactly_one_suite_and_lane(suite):
    write(a=ONE_OF_EACH_SUITE)
    tests, done = run("--jobs=2", "-m", SUITES[suite])
    assert tests == [suite]
    assert done.stdout.count("passed") == 1
    assert done.stdout.splitlines()[-1].startswith("1 passed")


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("", ["short"]),
        ("tests", ["short"]),
        ("tests/test_a.py", sorted(SUITES)),
        ("tests/test_a.py::test_campaigns", ["campaigns"]),
        ("-k test_long", ["long"]),
    ],
)
def test_pytest_runs_the_short_suite_and_what_is_named(words, expected):
    write(a=ONE_OF_EACH_SUITE)
    assert run(*words.split())[0] == expected


def test_variants_that_leave_the_short_suite_stay_in_ci():
    markers = "@mark.mostly_long(2)\n@mark.sampled(4)\n@mark.parametrize('n', range(8))\n"
    write(a=markers + "def test_a(n): pass")
    assert run()[0] == ["a[0]", "a[4]"]
    assert run("-m", SUITES["long"])[0] == ["a[2]", "a[6]"]


def test_a_failure_is_printed_with_its_command_and_repeated_alone():
    write(a=BROKEN + "def test_later(): pass")
    record = Path("records/short")
    _, done = run("--jobs=2", f"--failures={record}", code=1)
    assert "not mended" in done.stderr
    again = shlex.split(done.stderr.partition("repeat it: ")[2])
    assert subprocess.run(again).returncode == pytest.ExitCode.TESTS_FAILED
    assert not repeat_failures(record.parent)
    assert recorded(record) == ["tests/test_a.py::test_broken[a b@c]"]

    Path("mended").touch()
    assert repeat_failures(record.parent)
    assert recorded(record) == []
    assert recorded(Path("runs")).count("later") == 1


def test_one_failed_lane_fails_the_run_and_shows_only_its_own_output():
    failing = """
@mark.long
@mark.simulated
def test_a():
    os.system("echo word$((1)); touch a")
    eventually(lambda: os.path.exists("b"))
    assert False
"""
    passing = """
def test_b():
    eventually(lambda: os.path.exists("a"))
    os.system("echo word$((2)); touch b")
"""
    write(a=failing, b=passing)
    _, done = run("--jobs=1", "-m", "not campaign", code=1)
    assert "word1" in done.stdout
    assert "word2" not in done.stdout


@pytest.mark.parametrize(
    ("text", "code", "message"),
    [
        ("def test_a(): os._exit(0)", 1, "crashed in tests/test_a.py::test_a"),
        ("def test_a(): import warnings; warnings.warn('old')", 1, "UserWarning"),
        ("import missing", 2, "error during collection"),
    ],
)
def test_a_crash_a_warning_or_an_import_error_fails_the_run(text, code, message):
    write(a=text, b="def test_b(): pass")
    assert message in run("--jobs=2", code=code)[1].stdout


@pytest.mark.root
def test_workers_have_their_own_network_unless_a_test_needs_the_hosts():
    is_shared = f"os.readlink('/proc/self/ns/net') == {os.readlink('/proc/self/ns/net')!r}"
    write(
        a=f"def test_a(): assert not {is_shared}",
        b=f"@mark.host_network\ndef test_b(): assert {is_shared}",
    )
    assert run("--jobs=2")[0] == ["a", "b"]


@pytest.mark.parametrize(
    ("send", "number"), [(os.kill, signal.SIGTERM), (os.killpg, signal.SIGINT)]
)
def test_an_interrupted_run_cleans_up_and_resumes(send, number):
    endless = """
@fixture
def cluster():
    yield
    time.sleep(0.5)
    os.rmdir(__name__)

def test_endless(cluster):
    os.mkdir(__name__)
    while not os.path.exists("mended"):
        time.sleep(0.05)
"""
    write(a="def test_a(): pass", b=BROKEN, c=endless)
    write(d="pytestmark = [mark.long, mark.simulated]" + endless)
    options = ("--jobs=1", "--resume=passed", "-m", "not campaign")
    with subprocess.Popen([*PYTEST, *options], process_group=0) as process:
        try:
            eventually(lambda: len(list(Path().glob("test_?"))) == 2)
            send(process.pid, number)
            assert process.wait(300) == pytest.ExitCode.INTERRUPTED
        finally:
            Path("mended").touch()
    assert list(Path().glob("test_?")) == []
    assert run(*options)[0] == ["broken[a b@c]", "endless", "endless"]
    assert "a" in run(*options)[0], "a finished run starts over"


def test_a_campaign_does_not_resume_on_other_code():
    write(a="")
    before = fingerprint()
    Path("tests/__pycache__").mkdir()
    Path("tests/__pycache__/a.pyc").touch()
    assert fingerprint() == before
    write(a="changed = True")
    assert fingerprint() != before


def test_tests_that_change_the_machine_overlap_only_if_they_are_isolated():
    on_host = Batch(HOST, True, [])
    isolated = Batch(ISOLATED, True, [])
    plain = Batch(HOST, False, [])
    assert not may_start(on_host, [on_host], jobs=3)
    assert may_start(isolated, [on_host], jobs=3)
    assert not may_start(isolated, [on_host, isolated], jobs=3)
    assert may_start(plain, [on_host, isolated], jobs=3)
    assert not may_start(plain, [plain] * 3, jobs=3)
    assert may_start(Batch(BACKGROUND, False, []), [plain] * 3, jobs=3)
