"""The process between the kubelet and one container. It keeps running when the kubelet exits.

Run as `python -I -S shim.py RUNTIME_DIR`, with the standard library only, it is a launcher. It
reads JSON requests from standard input, one per line. For each it forks an orphaned child, which
becomes the shim of one container (`"op": "container"`) or holds one pod's namespaces (`"op":
"sandbox"`). Forking from a running interpreter makes a start take only milliseconds, and the
children share its memory. The launcher exits when its standard input is closed; its children do
not.

A shim owns its container's directory. It reads `shim.json`, and writes `state.json` when the
container runs and `exit.json` when it has exited, both atomically by rename. It writes the logs in
CRI format (`log`) and serves attached clients (`attach`). SIGTERM: forward the stop signal.
SIGUSR1: kill all processes. After each change it sends the container's ID to `events.sock` in
RUNTIME_DIR, if anyone listens.

The shim is a subreaper: it reaps all descendants of the container, and kills those that remain
after the first process has exited. Overlays are mounted in the shim's own mount namespace, so the
kernel unmounts them when the last process has exited, even after a crash.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import select
import signal
import socket
import sys
import termios
import time
from typing import Any, NoReturn

if __name__ == "__main__":  # executed by path and isolated; the package is five directories up
    sys.path.append(__file__.rpartition("/k8slite/kubelet/")[0])

from k8slite.kubelet.runtime.shim.attach import Attachments
from k8slite.kubelet.runtime.shim.covers import cover_container
from k8slite.kubelet.runtime.shim.kernel import (
    Failure,
    attach_mount,
    check,
    copy_mount,
    mount,
    start_time,
    write_json,
)
from k8slite.kubelet.runtime.shim.log import Log
from k8slite.kubelet.runtime.shim.own_proc import link_own_proc
from k8slite.kubelet.runtime.shim.sandbox import hold_namespaces
from k8slite.kubelet.runtime.shim.streams import Streams, console_path, read_output
from k8slite.kubelet.runtime.shim.tracing import tracer_hook
from k8slite.kubelet.runtime.shim.users import show_mapped
from raftkv.base.linux.syscalls import (
    CLONE_NEWNS,
    MNT_DETACH,
    MS_REC,
    MS_SLAVE,
    PR_SET_CHILD_SUBREAPER,
    PR_SET_PDEATHSIG,
    libc,
)
from raftkv.base.programs import is_missing

DRAIN_SECONDS = 2.0
ANNOUNCE_SECONDS = 1.0
LAG_SECONDS = 0.05  # how often to check whether slow clients have caught up


# ---------------------------------------------------------------- starting


def exec_child(spec: dict[str, Any], streams: tuple[int, int, int], failed: int) -> NoReturn:
    """Execute the command in the forked child. Errors are written to `failed`."""
    doing = "start"
    try:
        if spec.get("die_with_shim", True):
            libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        os.setsid()
        for target, source in enumerate(streams):
            os.dup2(source, target)
        if spec.get("tty") and "oci" not in spec:
            fcntl.ioctl(0, termios.TIOCSCTTY, 0)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        for number in (
            signal.SIGTERM,
            signal.SIGUSR1,
            signal.SIGCHLD,
            signal.SIGPIPE,
            signal.SIGINT,
        ):
            signal.signal(number, signal.SIG_DFL)
        if "id" in spec and (wait_for_tracer := tracer_hook(spec["dir"])):
            wait_for_tracer()
        if spec.get("groups") is not None:
            os.setgroups(spec["groups"])
        if spec.get("gid") is not None:
            os.setgid(spec["gid"])
        if spec.get("uid") is not None:
            os.setuid(spec["uid"])
        os.umask(0o022)
        doing = f"chdir to {spec['cwd']!r}"
        os.chdir(spec["cwd"])
        doing = "exec"
        os.execvpe(spec["argv"][0], spec["argv"], spec["env"])
    except OSError as error:
        name = spec["argv"][0]
        is_absent = doing == "exec" and is_missing(name, error, spec["env"])
        if is_absent and "/" not in name:
            text = f'exec: "{name}": executable file not found in $PATH'
        elif doing == "exec":
            text = f'exec: "{name}": {str(error.strerror).lower()}'
        else:
            text = f"{doing}: {error.strerror}"
        if is_absent:
            text += spec.get("not_found", "")
        os.write(failed, f"unable to start container process: {text}".encode())
    os._exit(128)


def spawn(spec: dict[str, Any], streams: tuple[int, int, int]) -> int:
    """Fork and execute the command with these standard streams, and return the child's pid.

    Raises Failure.
    """
    reader, writer = os.pipe2(os.O_CLOEXEC)
    pid = os.fork()
    if pid == 0:
        exec_child(spec, streams, writer)
    os.close(writer)
    with os.fdopen(reader, "rb") as pipe:
        problem = pipe.read()
    if problem:
        os.waitpid(pid, 0)
        raise Failure(problem.decode(errors="replace"))
    return pid


def prepare_mounts(spec: dict[str, Any]) -> None:
    """Create a mount namespace, and mount the container's root in it. Only mounts below `shared`
    paths propagate to the host.
    """
    check(libc.unshare(CLONE_NEWNS), "unshare the mount namespace")
    shared = {path: copy_mount(path) for path in spec.get("shared", ())}
    mount("none", "/", "", MS_REC | MS_SLAVE, "")
    for path, fd in shared.items():
        attach_mount(fd, path)
    for path in spec.get("unmount", ()):
        libc.umount2(path.encode(), MNT_DETACH)
    if "mapped" in spec:
        show_mapped(spec["mapped"])
    mount_overlay(spec["overlay"])


def mount_overlay(overlay: dict[str, Any]) -> None:
    """Mount the container's root. `overlay["lower"]`: the image's layers, uppermost first.

    The options of a mount are limited to 4096 bytes. So each directory is opened, and named by the
    number of its descriptor, relative to /proc/self/fd. That needs no escaping either.
    """
    paths = (".", overlay["upper"], overlay["work"], *overlay["lower"])
    opened = [os.open(path, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC) for path in paths]
    here, upper, work, *lower = opened
    options = f"lowerdir={':'.join(map(str, lower))},upperdir={upper},workdir={work}"
    os.chdir("/proc/self/fd")
    try:
        # The source is only a name. `kubelet/cleanup.py` finds the container's processes by it.
        flags = overlay.get("flags", 0)
        mount(overlay["upper"], overlay["target"], "overlay", flags, options + overlay["options"])
    finally:
        os.fchdir(here)
        for fd in opened:
            os.close(fd)


def start_oci(spec: dict[str, Any], streams: tuple[int, int, int]) -> int:
    """Create and start the container with the OCI runtime, and return its first process's pid."""
    prepare_mounts(spec)
    oci = spec["oci"]
    command = {"cwd": spec["dir"], "env": oci["env"], "die_with_shim": False}
    create = list(oci["create"])
    if spec.get("tty"):  # through our working directory, as socket paths are limited in length
        path = f"/proc/{os.getpid()}/cwd/{console_path(spec)}"
        create[-1:] = ["--console-socket", path, create[-1]]
    container = {"id": spec["id"], "dir": spec["dir"]}  # its processes descend from `create`
    run_oci({**command, **container, "argv": create}, streams, oci["log"])
    with open(oci["pid_file"]) as file:
        pid = int(file.read())
    if spec.get("covering"):
        cover_container(pid, **spec["covering"])
    if spec.get("own_proc"):
        link_own_proc(pid, **spec["own_proc"])
    run_oci({**command, "argv": oci["start"]}, streams, oci["log"])
    return pid


def run_oci(command: dict[str, Any], streams: tuple[int, int, int], log: str) -> None:
    """Run a command of the OCI runtime. Raises Failure."""
    _, status = os.waitpid(spawn(command, streams), 0)
    if status != 0:
        raise Failure(oci_error(log) or f"{command['argv'][0]} failed with status {status}")


def oci_error(path: str) -> str:
    """Return the last error in the OCI runtime's log (JSON lines)."""
    text = ""
    try:
        with open(path) as file:
            for line in file:
                record = json.loads(line)
                if record.get("level") == "error":
                    text = record["msg"]
    except (OSError, ValueError, KeyError):
        return text
    return text


# ---------------------------------------------------------------- supervision


class Shim:
    """Supervises one container from start to exit."""

    def __init__(self, spec: dict[str, Any]) -> None:
        self.spec = spec
        self.pid = 0
        self.status: int | None = None

    def run(self, reply: Any) -> None:
        libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        wake_reader, wake_writer = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        signal.set_wakeup_fd(wake_writer)
        for number in (signal.SIGTERM, signal.SIGUSR1, signal.SIGCHLD):
            signal.signal(number, lambda *_: None)
        log = Log(self.spec["log_path"], self.spec["log_size_max"], self.spec["log_files_max"])
        started = time.time()
        poll = select.poll()
        try:
            streams = Streams(self.spec)
            start = start_oci if "oci" in self.spec else spawn
            self.pid = start(self.spec, streams.given)
            streams.started(self.spec)
            attached = Attachments(
                f"containers/{self.spec['id']}/attach.sock",
                poll,
                stdin=streams.stdin,
                stdin_once=bool(self.spec.get("stdin_once")),
                terminal=streams.terminal,
            )
        except (Failure, OSError) as failure:
            self.kill_all()
            self.delete()
            self.finish(
                started, {"exit_code": 128, "reason": "StartError", "message": str(failure)}
            )
            reply({"error": str(failure)})
            return
        write_json(
            f"{self.spec['dir']}/state.json",
            {
                "shim": os.getpid(),
                "shim_start": start_time(os.getpid()),
                "stop_signal": self.spec.get("stop_signal", signal.SIGTERM),
                "pid": self.pid,
                "started_at": started,
            },
        )
        reply({"pid": self.pid})
        self.watch(wake_reader, streams.outputs, log, poll, attached)
        self.finish(started, self.verdict())
        attached.finish()

    def watch(
        self,
        wake: int,
        streams: dict[int, str],
        log: Log,
        poll: select.poll,
        attached: Attachments,
    ) -> None:
        """Copy the output and handle signals, until the container has exited and its pipes are
        empty.
        """
        for fd in (wake, *streams):
            poll.register(fd, select.POLLIN)
        deadline: float | None = None
        held = False
        self.reap()
        while streams or self.status is None:
            if self.status is not None and deadline is None:
                self.kill_all()
                deadline = time.monotonic() + DRAIN_SECONDS
            if attached.lags() is not held:
                held = not held
                for fd in streams:
                    if held:
                        poll.unregister(fd)
                    else:
                        poll.register(fd, select.POLLIN)
                if deadline is not None:
                    deadline = time.monotonic() + DRAIN_SECONDS
            wait = None if deadline is None else max(0.0, deadline - time.monotonic()) * 1000
            ready = poll.poll(LAG_SECONDS * 1000 if held else wait)
            if not ready and deadline is not None and not held:
                break
            for fd, events in ready:
                if fd == wake:
                    self.obey(os.read(wake, 512))
                elif attached.owns(fd):
                    attached.ready(fd, events)
                elif fd in streams:  # otherwise a client that was dropped after the poll
                    data = read_output(fd)
                    if data:
                        log.feed(streams[fd], data)
                        attached.feed(streams[fd], data)
                    elif data is not None:
                        poll.unregister(fd)
                        log.end(streams.pop(fd))
        for stream in ("stdout", "stderr"):
            log.end(stream)

    def obey(self, signals: bytes) -> None:
        for number in signals:
            if number == signal.SIGCHLD:
                self.reap()
            elif self.status is not None:
                continue
            elif number == signal.SIGTERM:
                self.send(self.spec.get("stop_signal", signal.SIGTERM))
            elif number == signal.SIGUSR1:
                self.send(signal.SIGKILL)

    def send(self, number: int) -> None:
        try:
            os.kill(self.pid, number)
        except ProcessLookupError:
            self.reap()

    def reap(self) -> None:
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            if pid == self.pid:
                self.status = status

    def kill_all(self) -> None:
        """Kill all descendants. Orphans are reparented to this process, so a few rounds find them
        all.
        """
        for _ in range(100):
            found = False
            try:
                with open(f"/proc/self/task/{os.getpid()}/children") as file:
                    children = [int(pid) for pid in file.read().split()]
            except FileNotFoundError:
                return
            for pid in children:
                found = True
                try:
                    os.kill(pid, signal.SIGKILL)
                    os.waitpid(pid, 0)
                except (ProcessLookupError, ChildProcessError):
                    continue
            if not found:
                return

    def verdict(self) -> dict[str, Any]:
        assert self.status is not None, "watch returns only after the exit"
        if os.WIFSIGNALED(self.status):
            number = os.WTERMSIG(self.status)
            result: dict[str, Any] = {"exit_code": 128 + number, "signal": number}
        else:
            result = {"exit_code": os.WEXITSTATUS(self.status), "signal": 0}
        if self.out_of_memory():  # also if a child was killed
            result["reason"] = "OOMKilled"
        self.delete()
        return result

    def out_of_memory(self) -> bool:
        for path in self.spec.get("oom_files", ()):
            try:
                with open(path) as file:
                    words = dict(line.split() for line in file if len(line.split()) == 2)
            except OSError:
                continue
            if int(words.get("oom_kill", 0)) > 0:
                return True
        return False

    def delete(self) -> None:
        if "oci" in self.spec:
            null = os.open("/dev/null", os.O_WRONLY | os.O_CLOEXEC)
            oci = self.spec["oci"]
            command = {"cwd": self.spec["dir"], "env": oci["env"], "argv": oci["delete"]}
            try:
                os.waitpid(spawn(command, (null, null, null)), 0)
            except (Failure, ChildProcessError):
                return

    def finish(self, started: float, result: dict[str, Any]) -> None:
        result.update(started_at=started, finished_at=time.time())
        write_json(f"{self.spec['dir']}/exit.json", result)
        announce(self.spec["id"])


def announce(container_id: str) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.settimeout(ANNOUNCE_SECONDS)  # the socket's queue is short
        try:
            sock.sendto(container_id.encode(), "events.sock")
        except OSError:
            return  # nobody listens; the next kubelet reads exit.json


# ---------------------------------------------------------------- the launcher


def become(request: dict[str, Any]) -> NoReturn:
    """Run the shim in the orphaned grandchild, which replies on stdout and then closes it."""

    def reply(answer: dict[str, Any]) -> None:
        line = json.dumps({"ticket": request["ticket"], **answer}).encode() + b"\n"
        with contextlib.suppress(BrokenPipeError):  # the kubelet exited; state.json remains
            os.write(1, line)
        null = os.open("/dev/null", os.O_RDWR)
        for fd in (0, 1, 2):
            os.dup2(null, fd)

    os.setsid()
    path = f"{request['dir']}/shim.json"
    shim = None
    try:
        with open(path) as file:
            spec = json.load(file)
        if request["op"] == "sandbox":
            hold_namespaces(spec, reply)
        else:
            shim = Shim(spec)
            shim.run(reply)
    except FileNotFoundError:
        if os.path.exists(path):
            raise
        if shim is not None:
            shim.kill_all()
        reply({"error": f"the {request['op']} was removed while it started"})
    os._exit(0)


def launch(request: dict[str, Any]) -> None:
    child = os.fork()
    if child == 0:
        if os.fork() == 0:
            become(request)
        os._exit(0)
    os.waitpid(child, 0)


def main() -> None:
    os.chdir(sys.argv[1])
    os.write(1, b'{"ticket": 0}\n')
    for line in sys.stdin.buffer:
        launch(json.loads(line))


if __name__ == "__main__":
    main()
