"""The steps of runbooks, and the instructions by which an operator would make them (pure).

Commands contain no ID or path of the rehearsal, so they also work on another etcd cluster. A step
that is about a member names it by the number of its control plane.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.cluster.settings.spec import Component
from k8slite.cluster.settings.upstream_addresses import ETCD_CLIENT_PORT, ETCD_PEER_PORT, etcd_url

PREAMBLE: Final = (
    "# DATA_DIR stands for etcd's data directory, which is /var/lib/etcd with kubeadm.",
    "# Replace raftkv-N and 192.0.2.x with your members' names and addresses.",
    "# TLS flags are left out: keep yours, or set ETCDCTL_CACERT, ETCD_CERT_FILE and so on.",
    "# not rehearsed: with kubeadm, flags are in the static pod manifests. To stop or start a",
    "#   component, move its manifest out of or into /etc/kubernetes/manifests. It has stopped",
    "#   once `crictl ps` no longer lists it.",
    "# Begin each machine's script with this line, so that it ends at the first failure:",
    "set -eu",
)
MEMBER: Final = '"$DATA_DIR/member"'
"""All of a member's data. DATA_DIR itself may be a mount point, which cannot be renamed."""
RESTORED: Final = '"$DATA_DIR/restored"'
DATABASE: Final = '"$DATA_DIR/member/snap/db"'
ATTEMPTS: Final = 300
TLS_FLAGS: Final = ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth")


class Instruction(NamedTuple):
    """What to do on one machine. `words` are in the imperative, and `commands` are for a shell."""

    machine: str
    words: str
    commands: Sequence[str] = ()


class Step:
    def instructions(self) -> Iterable[Instruction]:
        raise NotImplementedError


def machine_of(number: int) -> str:
    return f"control-plane-{number}"


def _etcdctl(numbers: Iterable[int], words: str) -> str:
    endpoints = ",".join(etcd_url(number, ETCD_CLIENT_PORT) for number in numbers)
    return f"etcdctl --endpoints={endpoints} {words}"


def _until(command: str) -> str:
    """Repeat a command, but fail in the end: `set -e` does not apply to a loop's condition."""
    return f"n=0; until {command}; do [ $((n += 1)) -lt {ATTEMPTS} ] || exit 1; sleep 1; done"


def _find_id(via: int, peer_url: str) -> str:
    listing = _etcdctl([via], "member list")
    # Only the last command of a pipe can fail it.
    return f"ID=$({listing} | grep -F {shlex.quote(peer_url)} | grep -o '^[0-9a-f]*')"


def _health(number: int, has_alarm: bool) -> str:
    # Since etcd 3.5, `endpoint health` fails during an alarm. Apart from that, it is this read.
    return _etcdctl([number], "get health" if has_alarm else "endpoint health")


def _per_machine(components: Iterable[Component], words: str) -> Iterator[Instruction]:
    """Make an instruction for each machine, with the names of its programs in place of `{}`."""
    programs: dict[str, list[str]] = {}
    for component in components:
        machine = component.node or machine_of(component.number)
        machine = "every node" if component.role == "fleet" else machine
        program = "etcd" if component.role == "raftkv" else component.program
        programs.setdefault(machine, []).append(program)
    for machine, (*others, last) in programs.items():
        names = f"{', '.join(others)} and {last}" if others else last
        yield Instruction(machine, words.format(names))


@attrs.frozen
class NotRehearsed(Step):
    """A step that production needs, but that has no counterpart here, such as those of kubeadm."""

    machine: str
    words: str

    def instructions(self) -> Iterator[Instruction]:
        yield Instruction(self.machine, f"(not rehearsed) {self.words}")


# --- requests to etcd, which go to the member `via` ----------------------------------------------


@attrs.frozen
class CheckHealth(Step):
    via: int
    has_alarm: bool

    def instructions(self) -> Iterator[Instruction]:
        commands = _health(self.via, self.has_alarm), _etcdctl([self.via], "member list")
        yield Instruction(machine_of(self.via), "check that etcd has a quorum", commands)


@attrs.frozen
class SaveSnapshot(Step):
    via: int

    def instructions(self) -> Iterator[Instruction]:
        command = _etcdctl([self.via], "snapshot save snapshot.db")
        yield Instruction(machine_of(self.via), "save a snapshot", [command])


@attrs.frozen
class MoveLeader(Step):
    """`reachable` has the members that answer, among which etcdctl looks for the leader."""

    via: int
    to: int
    reachable: tuple[int, ...]

    def instructions(self) -> Iterator[Instruction]:
        find = _find_id(self.via, etcd_url(self.to, ETCD_PEER_PORT))
        move = _etcdctl(self.reachable, 'move-leader "$ID"')
        words = f"move leadership to raftkv-{self.to}"
        yield Instruction(machine_of(self.via), words, [find, move])


@attrs.frozen
class RemoveMember(Step):
    via: int
    name: str
    peer_url: str

    def instructions(self) -> Iterator[Instruction]:
        remove = _until(_etcdctl([self.via], 'member remove "$ID"'))
        words = f"remove {self.name}, which etcd refuses while that would endanger its quorum"
        yield Instruction(machine_of(self.via), words, [_find_id(self.via, self.peer_url), remove])


@attrs.frozen
class AddLearner(Step):
    via: int
    number: int

    def instructions(self) -> Iterator[Instruction]:
        name = f"raftkv-{self.number}"
        url = etcd_url(self.number, ETCD_PEER_PORT)
        add = _until(_etcdctl([self.via], f"member add {name} --learner --peer-urls={url}"))
        words = f"add {name} as a learner, once the voters have been connected for 5 s"
        yield Instruction(machine_of(self.via), words, [add])


@attrs.frozen
class Promote(Step):
    via: int
    number: int

    def instructions(self) -> Iterator[Instruction]:
        find = _find_id(self.via, etcd_url(self.number, ETCD_PEER_PORT))
        promote = _until(_etcdctl([self.via], 'member promote "$ID"'))
        words = f"promote raftkv-{self.number} to a voter, once it has caught up"
        yield Instruction(machine_of(self.via), words, [find, promote])


# --- files ---------------------------------------------------------------------------------------


@attrs.frozen
class CheckSnapshot(Step):
    """`tool` is etcdutl or etcdctl. `file` is a word for the shell, such as `DATABASE`."""

    number: int
    tool: str
    file: str

    def instructions(self) -> Iterator[Instruction]:
        words = "check the snapshot"
        if self.file == DATABASE:
            words = "read the survivor's last revision; of several survivors, choose the highest"
        command = f"{self.tool} snapshot status {self.file} -w table"
        yield Instruction(machine_of(self.number), words, [command])


@attrs.frozen
class RaiseRevision(Step):
    """Edits the snapshot, in place of `--bump-revision`."""

    number: int

    def instructions(self) -> Iterator[Instruction]:
        yield Instruction(
            machine_of(self.number),
            "this version has no --bump-revision, so k8slite raised the revision in the snapshot "
            "itself. In production, revisions would repeat, so restart every client of the API",
        )


@attrs.frozen
class RestoreData(Step):
    number: int
    tool: str
    file: str
    flags: tuple[str, ...]

    def instructions(self) -> Iterator[Instruction]:
        restore = f"{self.tool} snapshot restore {self.file} --data-dir={RESTORED}"
        commands = f"rm -rf {RESTORED}", f"{restore} {shlex.join(self.flags)}"
        yield Instruction(machine_of(self.number), "restore into a new directory", commands)


@attrs.frozen
class SetDataAside(Step):
    number: int

    def instructions(self) -> Iterator[Instruction]:
        move = f'[ ! -e {MEMBER} ] || mv -T --backup=numbered {MEMBER} "$DATA_DIR/member.old"'
        yield Instruction(machine_of(self.number), "set the old data aside", [move])


@attrs.frozen
class MoveIntoPlace(Step):
    number: int

    def instructions(self) -> Iterator[Instruction]:
        commands = f'mv -T "$DATA_DIR/restored/member" {MEMBER}', f"rmdir {RESTORED}"
        yield Instruction(machine_of(self.number), "move the restored data into place", commands)


# --- processes -----------------------------------------------------------------------------------


@attrs.frozen
class Stop(Step):
    components: tuple[Component, ...]
    is_graceful: bool

    def instructions(self) -> Iterator[Instruction]:
        return _per_machine(self.components, "stop {}")


@attrs.frozen
class KeepDown(Step):
    """Keeps members that are already down from coming back with their old data."""

    components: tuple[Component, ...]

    def instructions(self) -> Iterator[Instruction]:
        words = "stop {} from starting again. The steps for this machine can wait until it is back"
        return _per_machine(self.components, words)


@attrs.frozen
class Start(Step):
    components: tuple[Component, ...]

    def instructions(self) -> Iterator[Instruction]:
        return _per_machine(self.components, "start {}")


@attrs.frozen
class StartEtcd(Step):
    number: int
    version: str
    flags: tuple[str, ...]

    def instructions(self) -> Iterator[Instruction]:
        hidden = ("data-dir", *TLS_FLAGS)
        shown = [flag for flag in self.flags if not flag.partition("=")[0].endswith(hidden)]
        command = f'etcd --data-dir="$DATA_DIR" {shlex.join(shown)}'
        words = f"start etcd {self.version} as a service, with these flags and your TLS flags"
        yield Instruction(machine_of(self.number), words, [command])


@attrs.frozen
class Join(Step):
    """Starts the process of a new member, which carries out and prints its own steps."""

    number: int

    def instructions(self) -> Iterable[Instruction]:
        return ()


@attrs.frozen
class WaitForEtcd(Step):
    number: int
    has_alarm: bool

    def instructions(self) -> Iterator[Instruction]:
        wait = _until(_etcdctl([self.number], "get health"))
        checks = [] if self.has_alarm else [_etcdctl([self.number], "endpoint health")]
        words = f"wait until raftkv-{self.number} serves reads, and check its health"
        yield Instruction(machine_of(self.number), words, [wait, *checks])


@attrs.frozen
class WaitForApiserver(Step):
    number: int

    def instructions(self) -> Iterator[Instruction]:
        yield Instruction(machine_of(self.number), "wait until kube-apiserver passes /readyz")


MemberStep = CheckHealth | MoveLeader | RemoveMember | AddLearner | Promote
"""The steps that `upstream/etcd_members.py` carries out."""
RestoreStep = NotRehearsed | CheckSnapshot | RaiseRevision | RestoreData
"""The steps that `upstream/etcd_data.py` carries out."""
DirectoryStep = SetDataAside | MoveIntoPlace
"""The steps that `store/directories.py` carries out."""
ProcessStep = (
    NotRehearsed | Stop | KeepDown | Start | StartEtcd | Join | WaitForEtcd | WaitForApiserver
)
"""The steps that `supervision/operator.py` carries out."""
