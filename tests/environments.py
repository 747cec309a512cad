"""Runs `make` targets in a fresh clone of HEAD, as the kinds of users that k8slite supports.

    sudo .venv/bin/python -m tests.environments                   # demo and test in all four
    sudo .venv/bin/python -m tests.environments non-root --target test

A Python version that is not installed for all users is fetched with micromamba. Only the set-up
has network access.

The restrictions are imitated with setpriv and a seccomp filter. The PATH starts with a directory
that only root can read, as it often does after `su`.
"""

import argparse
import ctypes
import errno
import os
import shutil
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from tests.ordinary import PROJECT, UID

SYSTEM_PATH = "/usr/local/bin:/usr/bin:/bin"
# After `su`, the PATH often has directories that only root can read. A missing program then fails
# with EACCES instead of ENOENT.
ROOT_ONLY = "root-only"
SETUP_SCOPES = {"demo": "demo", "test": "tests", "test-short": "tests", "bytecode": "tests"}
DOCKER_CAPABILITIES = (
    "-all,+audit_write,+chown,+dac_override,+fowner,+fsetid,+kill,+mknod,+net_bind_service,"
    "+net_raw,+setfcap,+setgid,+setpcap,+setuid,+sys_chroot"
)
NON_ROOT = (f"--reuid={UID}", f"--regid={UID}", "--clear-groups")
CLONE_NEWUSER, ALL_NAMESPACES = 0x1000_0000, 0x7E02_0000
CLONE_AND_UNSHARE = {"x86_64": (56, 272), "aarch64": (220, 97)}
CLONE3 = 435


class Environment(NamedTuple):
    python: str
    setpriv_flags: tuple[str, ...] = ()
    denied_namespaces: int = 0


ENVIRONMENTS = {
    "root": Environment("3.11"),
    "no-user-namespaces": Environment("3.12", NON_ROOT, CLONE_NEWUSER),
    "docker": Environment("3.13", (f"--bounding-set={DOCKER_CAPABILITIES}",), ALL_NAMESPACES),
    "non-root": Environment("3.14", NON_ROOT),
}


def deny_namespaces(flags):
    """Install a seccomp filter under which creating any of these namespaces fails with EPERM."""
    load, if_equal, if_any_bit, finish = 0x20, 0x15, 0x45, 0x06
    allow, fail_with = 0x7FFF_0000, 0x0005_0000
    clone, unshare = CLONE_AND_UNSHARE[os.uname().machine]
    program = [  # operation, instructions to skip if true and if false, operand
        (load, 0, 0, 0),  # the syscall number
        (if_equal, 0, 1, CLONE3),  # a filter cannot read its flags, so libc must use clone()
        (finish, 0, 0, fail_with | errno.ENOSYS),
        (if_equal, 1, 0, clone),
        (if_equal, 0, 3, unshare),
        (load, 0, 0, 16),  # the first argument
        (if_any_bit, 0, 1, flags),
        (finish, 0, 0, fail_with | errno.EPERM),
        (finish, 0, 0, allow),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in program))
    pr_set_seccomp, filter_mode = 22, 2
    header = struct.pack("HP", len(program), ctypes.addressof(code))
    assert ctypes.CDLL(None).prctl(pr_set_seccomp, filter_mode, header, 0, 0) == 0


def find_python(version, home):
    if found := shutil.which(f"python{version}", path=f"{home}/python/bin:{SYSTEM_PATH}"):
        return found
    if not shutil.which("micromamba"):
        sys.exit(f"Install python{version} for all users, or micromamba, which can fetch it.")
    create = ("micromamba", "create", "-qy", "-r", home / "mamba", "-p", home / "python")
    variables = os.environ | {"HOME": str(home)}
    subprocess.run([*create, "-c", "conda-forge", f"python={version}"], env=variables, check=True)
    return str(home / "python/bin/python3")


def run_as(environment, home, python, command, *, isolated=True):
    """Run a command in the clone with the environment's privileges. Returns whether it passed."""
    personal = ("XDG_", "MAKE", "SUDO_", "K8SLITE_", "KUBECONFIG", "VIRTUAL_ENV", "USER", "LOGNAME")
    variables = {name: text for name, text in os.environ.items() if not name.startswith(personal)}
    path = f"{home / ROOT_ONLY}:{SYSTEM_PATH}"
    variables |= {"HOME": str(home), "PATH": path, "PYTHON": python, "K8SLITE_OFFLINE": "1"}
    # The filter comes after the isolation, which needs the namespaces that the filter denies.
    restrict = (
        "import os, sys; from tests.environments import deny_namespaces;"
        f"deny_namespaces({environment.denied_namespaces}); os.execvp('setpriv', sys.argv[1:])"
    )
    isolate = (PROJECT / ".ci/isolated",) if isolated else ()
    prefix = (*isolate, sys.executable, "-Bc", restrict, "setpriv", *environment.setpriv_flags)
    return subprocess.run([*prefix, *command], cwd=home / "k8slite", env=variables).returncode == 0


def prepare_home(environment, home):
    """Put a clone into the home, unless an earlier call has. Returns the Python to use."""
    python = find_python(environment.python, home)
    if not (home / ROOT_ONLY).exists():
        # With hard links, chown would also change the owner of the original's files.
        clone = ("git", "clone", "--quiet", "--no-hardlinks", PROJECT, home / "k8slite")
        subprocess.run(clone, check=True)
        if environment.setpriv_flags == NON_ROOT:
            subprocess.run(["chown", "-R", f"{UID}:{UID}", home], check=True)
        (home / ROOT_ONLY).mkdir(mode=0o700)
    return python


def try_targets(environment, targets, kept_home):
    """Yield each target, whether it passed, and its duration in seconds with the set-up."""
    with tempfile.TemporaryDirectory(prefix="k8slite-") as directory:
        home = (kept_home or Path(directory)).absolute()
        python = prepare_home(environment, home)
        for target in targets:
            began = time.monotonic()
            setup = (".ci/setup", SETUP_SCOPES[target])
            is_set_up = run_as(environment, home, python, setup, isolated=False)
            passed = is_set_up and run_as(environment, home, python, ("make", target))
            yield target, passed, time.monotonic() - began


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(ENVIRONMENTS))
    parser.add_argument("--target", action="append", choices=SETUP_SCOPES)
    parser.add_argument("--home", type=Path, help="an empty directory that keeps the set-up")
    options = parser.parse_args()
    if options.home and len(options.names) != 1:
        parser.error("--home needs exactly one environment")
    entries = {path.name for path in options.home.glob("*")} if options.home else set()
    if entries and not entries & {ROOT_ONLY, "mamba"}:  # its files would get another owner
        parser.error("--home must be empty, or come from an earlier run")
    targets = options.target or ("demo", "test")
    if unknown := set(options.names) - ENVIRONMENTS.keys():
        parser.error(f"unknown environment {min(unknown)}; choose from {', '.join(ENVIRONMENTS)}")
    if subprocess.run([PROJECT / ".ci/isolated", "true"]).returncode:
        sys.exit("Testing as other users needs root, outside of an unprivileged container.")
    results = [
        (name, *result)
        for name in options.names or ENVIRONMENTS
        for result in try_targets(ENVIRONMENTS[name], targets, options.home)
    ]
    print(f"\n{'ENVIRONMENT':20}{'PYTHON':8}{'TARGET':12}{'RESULT':8}MINUTES")
    for name, target, passed, seconds in results:
        result = "passed" if passed else "FAILED"
        print(f"{name:20}{ENVIRONMENTS[name].python:8}{target:12}{result:8}{seconds / 60:.1f}")
    sys.exit(not all(passed for _, _, passed, _ in results))


if __name__ == "__main__":
    main()
