"""A missing program is reported as missing, also with an unsearchable directory on the PATH."""

import errno
import os
import shutil
import subprocess
import sys

import pytest

from raftkv.base.programs import is_missing

DENIED = PermissionError(errno.EACCES, "Permission denied")
# Root may search any directory, so the child first gives up that capability.
AS_USER = ["setpriv", "--bounding-set=-dac_override,-dac_read_search", "--inh-caps=-all"]
SCRIPT = """
import os, subprocess, trio
from bench.record.versions import select_programs
from k8slite.lab.base.commands import run_command
from raftkv.base.programs import drop_forbidden_directories

def show(call, *arguments):
    try:
        print(call(*arguments))
    except Exception as error:
        print(str(error).splitlines()[0])

show(subprocess.run, ["no-such"])
show(select_programs, ["no-such"])
show(lambda: trio.run(run_command, "no-such", ".", dict(os.environ)).code)
drop_forbidden_directories()
show(subprocess.run, ["no-such"])
"""


def test_a_program_that_exists_but_may_not_run_is_not_missing(tmp_path):
    (tmp_path / "present").touch()
    env = {"PATH": str(tmp_path)}
    assert is_missing("absent", DENIED, env)
    assert not is_missing("present", DENIED, env)
    assert not is_missing("/root/absent", DENIED, env)
    assert not is_missing("absent", PermissionError(errno.EACCES, "", "/its/directory"), env)


@pytest.mark.slow
def test_an_unsearchable_directory_on_the_path_does_not_change_the_error(tmp_path):
    prefix = [] if os.geteuid() else AS_USER
    if prefix and not shutil.which("setpriv"):
        pytest.skip("root needs setpriv for this")
    (tmp_path / "closed").mkdir(mode=0)
    env = {**os.environ, "PATH": f"{tmp_path}/closed:{os.environ['PATH']}"}
    try:
        printed = subprocess.check_output(
            [*prefix, sys.executable, "-c", SCRIPT], env=env, text=True
        )
    finally:
        (tmp_path / "closed").rmdir()
    untreated, *lines = printed.splitlines()
    if "Permission denied" not in untreated:
        pytest.skip("this user may search every directory")
    assert lines == [
        "no-such is not on the PATH",
        "127",
        "[Errno 2] No such file or directory: 'no-such'",
    ]
