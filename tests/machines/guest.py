"""Boots a stock Debian in QEMU, with the wheel of this checkout installed, and runs a script there.

The guest has no network, and needs no KVM. Its clock counts instructions, so its timeouts hold
however slow the emulation is.
"""

import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from tests.machines.debian import MACHINES, ROOT, cached, compile_python, files_of, run, write

ENVIRONMENT = "opt/k8slite"
FOR_TESTS = ("pytest", "pytest-trio", "pytest-xdist", "hypothesis")
PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}
BOARDS = {"amd64": "-cpu Westmere", "arm64": "-M virt -cpu cortex-a72"}
CONSOLES = {"amd64": "ttyS0", "arm64": "ttyAMA0"}
KERNEL_OPTIONS = "loglevel=1 panic=1 mitigations=off norandmaps systemd.show_status=no"
"""With random addresses, QEMU would translate each program anew whenever it starts."""
CGROUPS_V1 = "systemd.unified_cgroup_hierarchy=0"
"""For Debian 12. The kernel of Debian 13 has no memory controller for version 1."""
GUEST_SECONDS_MAX = 7200
SETTINGS = {
    "etc/hostname": "guest\n",
    "etc/hosts": "127.0.0.1 localhost guest\n",
    "etc/resolv.conf": "nameserver 127.0.0.53\n",
    "etc/sysctl.d/10-yama.conf": "kernel.yama.ptrace_scope=1\n",
    "etc/systemd/system/multi-user.target.d/job.conf": "[Unit]\nWants=job.service\n",
    "etc/systemd/system/job.service": (
        "[Unit]\nAfter=systemd-logind.service systemd-user-sessions.service\n"
        "[Service]\nExecStart=sh /run-job\n"
        "TasksMax=infinity\nOOMPolicy=continue\nIgnoreSIGPIPE=no\n"
    ),
    "run-job": f"""
export PATH=/{ENVIRONMENT}/bin:/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8 K8SLITE_OFFLINE=1
modprobe -a 9pnet_virtio 9p zram
mount --mkdir -t 9p -o trans=virtio,version=9p2000.L,msize=262144 shared /shared
echo 1G >/sys/block/zram0/disksize && mkswap -q /dev/zram0 && swapon /dev/zram0
cd /src
{{ timeout {GUEST_SECONDS_MAX} bash /job </dev/null 2>&1; echo $? >/shared/code; }} |
    cat >/dev/console &
until [ -s /shared/code ]; do sleep 1; done
sleep 1
echo o >/proc/sysrq-trigger
sleep 10
""",
}


def _install(name, directory, *requirements):
    """Install for a machine's Python. Only wheels count, since users need not have a compiler."""
    debian = MACHINES[name]
    libraries = ("2014", *(f"_2_{minor}" for minor in range(17, 37)))
    platforms = [
        f"--platform=manylinux{each}_{PROCESSORS[debian.architecture]}" for each in libraries
    ]
    options = ("--only-binary=:all:", f"--python-version={debian.python}", "--no-compile")
    pip = (sys.executable, "-m", "pip", "install")
    run(*pip, *options, *platforms, "--target", directory, *requirements)
    compile_python(name, directory)
    for program in (directory / "bin").iterdir():
        first = f"#!/{ENVIRONMENT}/bin/python".encode()
        program.write_bytes(re.sub(rb"\A#!.*python.*", first, program.read_bytes()))


def _libraries(name):
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras, debian = project["optional-dependencies"], MACHINES[name]
    wanted = [*project["dependencies"], *extras["kubectl"], *extras["clients"], *FOR_TESTS]
    key = f"python-{debian.python}-{debian.architecture}"
    return cached(key, str(wanted), lambda directory: _install(name, directory, *wanted))


def _add_k8slite(name, root, work):
    """Make a virtual environment with the wheel. `/src` gets the tests, but not the source."""
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", work, cwd=ROOT)
    _install(name, work / "wheel", "--no-deps", *work.glob("*.whl"))
    environment = root / ENVIRONMENT
    site = environment / f"lib/python{MACHINES[name].python}/site-packages"
    site.mkdir(parents=True)
    run("cp", "-al", f"{_libraries(name)}/.", f"{work}/wheel/.", site)
    (site / "bin").rename(environment / "bin")
    for program in ("python", "python3"):
        (environment / "bin" / program).symlink_to("/usr/bin/python3")
    write(environment / "pyvenv.cfg", "home = /usr/bin\ninclude-system-site-packages = false\n")
    bytecode = shutil.ignore_patterns("__pycache__")
    for each in ("tests", "docs", "examples"):
        shutil.copytree(ROOT / each, root / "src" / each, ignore=bytecode)
    shutil.copy(ROOT / "pyproject.toml", root / "src")


def _qemu(name, disk, shared, kernel_options):
    architecture, files = MACHINES[name].architecture, files_of(name)
    console = CONSOLES[architecture]
    options = f"{KERNEL_OPTIONS} {kernel_options} systemd.mask=serial-getty@{console}"
    return [
        *("setpriv", "--pdeathsig=KILL", f"qemu-system-{PROCESSORS[architecture]}"),
        *BOARDS[architecture].split(),
        *("-accel", "tcg", "-icount", "shift=0", "-rtc", "clock=vm", "-m", "3072", "-no-reboot"),
        *("-nodefaults", "-display", "none", "-serial", "stdio"),
        *("-kernel", files / "kernel", "-initrd", files / "initrd"),
        *("-append", f"console={console} {options}"),
        *("-drive", f"file={disk},if=virtio,format=raw,cache=unsafe"),
        *("-virtfs", f"local,path={shared},mount_tag=shared,security_model=none"),
    ]


def boot(name, script, shared, kernel_options=""):
    """Run a script of bash as root in `/src`, with its output on ours. Returns its exit code.

    The guest sees the directory `shared` as `/shared`. It has swap, and on x86-64 a user `ann`.
    """
    files, code = files_of(name), shared / "code"
    code.unlink(missing_ok=True)
    with tempfile.TemporaryDirectory(dir=files.parents[1]) as directory:  # for hard links
        work = Path(directory)
        run("cp", "-al", files, work / "root")
        _add_k8slite(name, work / "root", work)
        for path, text in (SETTINGS | {"job": script}).items():
            write(work / "root" / path, text)
        run("mke2fs", "-t", "ext4", "-d", work / "root", work / "disk", "12G")
        command = _qemu(name, work / "disk", shared, kernel_options)
        subprocess.run(command, stdin=subprocess.DEVNULL, check=True)
    assert code.exists(), "the guest has ended before its script"
    return int(code.read_text())
