"""Builds the files of stock Debian systems, once, in `$KERNEL_VM_CACHE`. Needs root."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
CACHE = Path(os.environ.get("KERNEL_VM_CACHE", Path.home() / ".cache/kernel-vm"))
DOCUMENTED = (
    "python3 runc iptables nftables slirp4netns uidmap busybox-static e2fsprogs curl jq "
    "containernetworking-plugins"
)
"""What the manual and its lessons ask a user to install."""
SYSTEM = "kmod procps iproute2 tiny-initramfs"
DESKTOP = "systemd-sysv udev dbus-user-session libpam-systemd polkitd network-manager apparmor"
ESSENTIAL = "base-files bash coreutils dash findutils grep libc-bin mount sed tar util-linux"
BOOT_MODULES = ("crc32c_generic", "virtio_pci", "virtio_blk", "ext4")
FIRST_PROGRAM = """#!/busybox sh
/busybox mount -t devtmpfs none /dev
for module in /modules/*; do /busybox insmod $module; done
until /busybox mount -t ext4 /dev/vda /new; do /busybox sleep 0.2; done
exec /busybox switch_root /new /sbin/init
"""
PLAIN_INIT = """#!/bin/sh
export PATH=/usr/sbin:/usr/bin
for each in proc:/proc sysfs:/sys devtmpfs:/dev devpts:/dev/pts tmpfs:/dev/shm tmpfs:/run \\
    cgroup2:/sys/fs/cgroup; do
    mount --mkdir -t "${each%:*}" none "${each#*:}"
done
ln -s /proc/self/fd /dev/fd
ldconfig
ip link set lo up
modprobe -a fuse loop tun  # udev would create their devices
sh /run-job
"""


class Debian(NamedTuple):
    suite: str
    python: str
    architecture: str = "amd64"
    packages: str = ""


MACHINES = {
    "debian-12": Debian("bookworm", "3.11"),
    "debian-13": Debian("trixie", "3.13"),
    "debian-13-docker": Debian("trixie", "3.13", packages="docker.io docker-cli docker-compose"),
    "debian-13-arm64": Debian("trixie", "3.13", "arm64"),
}


def run(*words, **options):
    """Run a command, and return its output. A failure shows its errors."""
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, **options)
    assert done.returncode == 0, f"{words}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


def cached(name, recipe, build):
    """The directory that `build` fills. It is built again when the text `recipe` changes."""
    directory = CACHE / name / hashlib.sha256(recipe.encode()).hexdigest()[:12]
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            print(f"building {name} in {CACHE}", file=sys.stderr)
            shutil.rmtree(directory.parent, ignore_errors=True)
            unfinished = directory.with_name("unfinished")
            unfinished.mkdir(parents=True)
            build(unfinished)
            unfinished.rename(directory)
    return directory


def bootstrap(suite, directory, *options):
    # In mounts of its own, so that an interruption leaves no /dev or /proc below the cache.
    quickly = ("--dpkgopt=force-unsafe-io", "--dpkgopt=path-exclude=/usr/share/locale/*")
    run("unshare", "--mount", "mmdebstrap", *quickly, *options, suite, directory)


def files_of(name):
    """The root directory of a machine, with `/kernel` and `/initrd` to boot it."""
    debian = MACHINES[name]
    is_foreign = debian.architecture != "amd64"
    packages = f"{DOCUMENTED} {SYSTEM} {ESSENTIAL if is_foreign else DESKTOP} {debian.packages}"
    include = f"--include={packages} linux-image-{debian.architecture}"

    def build(root):
        variant = f"--variant={'extract' if is_foreign else 'minbase'}"
        bootstrap(debian.suite, root, variant, f"--architectures={debian.architecture}", include)
        if is_foreign:
            _configure_by_hand(root)
        else:
            run("chroot", root, "useradd", "--create-home", "--shell=/bin/bash", "ann")
        _make_bootable(root)

    return cached(name, f"{debian}{include}{FIRST_PROGRAM}{PLAIN_INIT}", build)


def write(path, text):
    """Make an executable file, without changing one to which the path is linked."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def compile_python(name, directory):
    """Write bytecode for a machine's Python, which would take minutes under emulation."""
    suite = MACHINES[name].suite
    native = files_of(next(each for each in MACHINES if MACHINES[each].suite == suite))
    script = 'mount --bind "$1" "$0/mnt" && chroot "$0" python3 -m compileall -qq /mnt'
    run("unshare", "--mount", "sh", "-c", script, native, directory)


def _configure_by_hand(root):
    """Stand in for the scripts of packages, which are programs for another processor."""
    write(root / "etc/passwd", "root:x:0:0::/root:/bin/bash\nnobody:x:65534:65534::/:/bin/sh\n")
    write(root / "etc/group", "root:x:0:\nnogroup:x:65534:\n")
    write(root / "usr/sbin/init", PLAIN_INIT)
    for program in (root / "usr/sbin").glob("ip*tables-nft*"):
        program.with_name(program.name.replace("-nft", "")).symlink_to(program.name)
    (modules,) = (root / "usr/lib/modules").iterdir()
    run("depmod", "-b", root, modules.name)
    compile_python("debian-13", root / "usr/lib/python3.13")


def _make_bootable(root):
    (modules,) = (root / "usr/lib/modules").iterdir()
    (root / "kernel").symlink_to(f"boot/vmlinuz-{modules.name}")
    needed = run("modprobe", "-d", root, "-S", modules.name, "--show-depends", "-a", *BOOT_MODULES)
    files = dict.fromkeys(line.split()[1] for line in needed.splitlines() if "insmod" in line)
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory)
        for each in ("modules", "dev", "new"):
            (tree / each).mkdir()
        for number, file in enumerate(files):
            module = subprocess.check_output(["xz", "-dcf", file])
            (tree / f"modules/{number:02}.ko").write_bytes(module)
        shutil.copy(root / "usr/bin/busybox", tree)
        write(tree / "init", FIRST_PROGRAM)
        run("sh", "-c", 'find . | cpio -o -H newc >"$0"', root / "initrd", cwd=tree)
