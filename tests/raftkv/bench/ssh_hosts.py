"""Hosts for tests: a real sshd in each of three network namespaces, and a fourth for the user."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from tests.waiting import eventually

NAMES = ("a", "b", "c")
RAFTKV = Path(sys.executable).with_name("raftkv")
# sshd needs an account and an empty directory, which exist only in its mount namespace.
START_SSHD = """
mount --bind "$1/passwd" /etc/passwd
mount -t tmpfs -o mode=755 tmpfs /run && mkdir /run/sshd
if [ ! -d /var/empty ]; then
    mkdir /run/var && mount -t tmpfs -o mode=755 tmpfs /run/var && mkdir /run/var/empty
    for each in /var/*/; do mkdir "/run$each" && mount -n --rbind "$each" "/run$each"; done
    mount -n --rbind /run/var /var
fi
exec "$2" -D -e -f "$1/sshd_config"
"""


def processes_beside(pid):
    """Return the command line of each live process in the network namespace of this one."""
    namespace, found = os.readlink(f"/proc/{pid}/ns/net"), {}
    assert namespace != os.readlink("/proc/self/ns/net")
    for each in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if os.readlink(each / "ns/net") == namespace and int(each.name) != pid:
                found[int(each.name)] = (each / "cmdline").read_text().split("\0")
    return found


class Hosts:
    def __init__(self, home, stack):
        self.home, self._stack, self._holders = home, stack, {}
        self.data = home / "data; $(touch injected) 'x'"
        self.program = home / "raft kv's $(touch injected)"
        self._write_files()
        for name in ("user", *NAMES):
            self._add_namespace(name)
        self.ip("user", "link add lan type bridge", "addr add 192.0.2.100/24 dev lan")
        self.ip("user", "link set lan up")
        for number, name in enumerate(NAMES, 1):
            pair = f"link add to-{name} type veth peer name eth0 netns {self._holders[name]}"
            self.ip("user", pair, f"link set to-{name} master lan up")
            self.ip(name, f"addr add 192.0.2.{number}/24 dev eth0", "link set eth0 up")
            self._start_sshd(name)

    def _write_files(self):
        home = self.home
        self.data.mkdir()
        self.program.symlink_to(RAFTKV)
        (home / "tmp").mkdir()
        subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-f", home / "key"], check=True)
        files = {
            "passwd": f"root::0:0::{home}:/bin/sh\ntester:*:0:0::{home}:/bin/sh\n"
            "sshd:*:65534:65534::/:/bin/false\n",
            "sshd_config": f"HostKey {home}/key\nAuthorizedKeysFile {home}/key.pub\n"
            "StrictModes no\nPidFile none\nAuthenticationMethods publickey\n",
            "known_hosts": f"* {(home / 'key.pub').read_text()}",
            "config": f"User tester\nIdentityFile {home}/key\nIdentityAgent none\n"
            f"UserKnownHostsFile {home}/known_hosts\nUpdateHostKeys no\n"
            + "".join(f"Host {x}\nHostName 192.0.2.{n}\n" for n, x in enumerate(NAMES, 1)),
            "ssh": f'#!/bin/sh\nexec {shutil.which("ssh")} -F {home}/config "$@"\n',
        }
        for name, text in files.items():
            (home / name).write_text(text)
        (home / "ssh").chmod(0o755)

    def _spawn(self, command, **options):
        process = self._stack.enter_context(subprocess.Popen(command, text=True, **options))
        self._stack.callback(process.kill)
        return process

    def _add_namespace(self, name):
        command = ["unshare", "--net", "sh", "-c", "echo ready; exec cat"]
        holder = self._spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert holder.stdout.readline() == "ready\n"
        self._holders[name] = holder.pid
        self._stack.callback(self._empty, holder.pid)
        self.ip(name, "link set lo up")

    @staticmethod
    def _empty(holder):
        for pid in processes_beside(holder):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def _start_sshd(self, name):
        log, sshd = self.home / f"{name}.log", os.path.realpath(shutil.which("sshd"))
        command = ["unshare", "--mount", "sh", "-ec", START_SSHD, "sh", self.home, sshd]
        with log.open("w") as file:
            process = self._spawn(self.inside(name, *command), stderr=file)
        eventually(lambda: "listening" in log.read_text() or process.poll() is not None)
        assert process.poll() is None, log.read_text()

    def inside(self, name, *command):
        return ["nsenter", f"--net=/proc/{self._holders[name]}/ns/net", *command]

    def ip(self, name, *commands):
        for command in commands:
            subprocess.run(self.inside(name, "ip", *command.split()), check=True)

    def hide_behind_nat(self):
        """Let the user's machine route 198.51.100.N to host N, which does not know that address."""
        forward = "echo 1 > /proc/sys/net/ipv4/ip_forward"
        subprocess.run(self.inside("user", "sh", "-c", forward), check=True)
        pairs = ", ".join(f"198.51.100.{n} : 192.0.2.{n}" for n in (1, 2, 3))
        dnat = f"priority -100; dnat to ip daddr map {{ {pairs} }};"
        rules = "table ip nat {\n"
        for hook in ("prerouting", "output"):
            rules += f"chain {hook} {{ type nat hook {hook} {dnat} }}\n"
        rules += "chain back { type nat hook postrouting priority 100; masquerade; }\n}\n"
        subprocess.run(self.inside("user", "nft", "-f", "-"), input=rules, text=True, check=True)
        self.ip("user", "route add 198.51.100.0/24 dev lan")
        for name in NAMES:
            self.ip(name, "route add default via 192.0.2.100")

    def bench(self, *flags):
        """Start `raftkv bench` on the user's machine. Later flags override the defaults here."""
        remote = ["--hosts", "a,b,c", "--remote-raftkv", self.program, "--remote-dir", self.data]
        own = {"PATH": f"{self.home}:{os.environ['PATH']}", "TMPDIR": str(self.home / "tmp")}
        return self._spawn(
            self.inside("user", RAFTKV, "bench", *remote, *flags),
            env=os.environ | own,
            cwd=self.home,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )

    def processes(self, word=""):
        """Return the processes on all machines, apart from sshd, whose command has this word."""
        return {
            pid: command
            for holder in self._holders.values()
            for pid, command in processes_beside(holder).items()
            if word in command and "sshd" not in command[0]
        }

    def leftovers(self):
        files = [*self.data.iterdir(), *self.home.glob("tmp/*"), *self.home.glob("injected")]
        return [*self.processes().values(), *files]
