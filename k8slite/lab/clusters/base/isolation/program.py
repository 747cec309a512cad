"""The program that holds an operator's namespaces, and starts commands in them.

    python -I -S program.py hold SETTINGS
    python -I -S program.py enter PID COMMAND...

`hold` prints one line of JSON, and ends with its input. Its child is in the namespaces, and only
makes sockets there. The parent stays outside, and relays: inwards as an HTTP proxy, and outwards
from each port at which the machine listened at the start, such as that of the API server.

It runs for each start of an operator, so it imports only a little of the standard library.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import json
import os
import select
import signal
import socket
import struct
import sys
import threading
from collections.abc import Callable, Iterator

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x20000, 0x10000000, 0x40000000
MS_BIND, MS_REC, MS_SLAVE = 0x1000, 0x4000, 0x80000
SIOCSIFFLAGS, IFF_UP = 0x8914, 1
LISTEN = "0A"
"""The state of a listening socket in /proc/net/tcp."""
CHUNK_BYTES = 64 * 1024
LOOPBACKS = {
    "0.0.0.0": ["127.0.0.1"],
    "::": ["127.0.0.1", "::1"],
    "localhost": ["127.0.0.1", "::1"],
}

_libc = ctypes.CDLL(None, use_errno=True)


def listeners(pid: int) -> Iterator[tuple[str, int]]:
    """The loopback addresses and ports that accept TCP connections in a process's network."""
    for family, name in ((socket.AF_INET, "tcp"), (socket.AF_INET6, "tcp6")):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/net/{name}") as file:
            file.readline()
            for _, local, _, state, *_ in map(str.split, file):
                if state != LISTEN:  # they come first
                    break
                digits, _, port = local.partition(":")
                words = (int(digits[at : at + 8], 16) for at in range(0, len(digits), 8))
                packed = b"".join(struct.pack("=I", word) for word in words)
                bound = socket.inet_ntop(family, packed).removeprefix("::ffff:")
                for host in LOOPBACKS.get(bound, [bound]):
                    if host == "::1" or host.startswith("127."):
                        yield host, int(port, 16)


def _check(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


# The child


def _unshare() -> None:
    """Enter new network and mount namespaces; without root, inside a new user namespace."""
    uid, gid = os.geteuid(), os.getegid()
    if _libc.unshare(CLONE_NEWNET | CLONE_NEWNS):
        _check(_libc.unshare(CLONE_NEWUSER | CLONE_NEWNET | CLONE_NEWNS))
        maps = {"setgroups": "deny", "uid_map": f"{uid} {uid} 1", "gid_map": f"{gid} {gid} 1"}
        for name, text in maps.items():
            with open(f"/proc/self/{name}", "w") as file:
                file.write(text)
    with socket.socket() as sock:
        fcntl.ioctl(sock, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def _mount(source: str, target: str, flags: int = MS_BIND | MS_REC, kind: bytes = b"") -> None:
    _check(_libc.mount(os.fsencode(source), os.fsencode(target), kind, ctypes.c_ulong(flags), None))


def _mount_at(source: str, target: str) -> None:
    """Bind a file or directory. A missing target is made in a private copy of its parent."""
    parent = target = os.path.realpath(target)
    while not os.path.exists(parent):
        parent = os.path.dirname(parent)
    if parent != target:
        original = f"/proc/self/fd/{os.open(parent, os.O_PATH)}"
        entries = list(os.scandir(original))
        _mount("tmpfs", parent, 0, b"tmpfs")
        for entry in entries:
            with contextlib.suppress(OSError):
                _copy_entry(entry, os.path.join(parent, entry.name))
        os.makedirs(target)
    _mount(source, target)


def _copy_entry(entry: os.DirEntry[str], target: str) -> None:
    if entry.is_symlink():
        os.symlink(os.readlink(entry), target)
        return
    (os.mkdir if entry.is_dir() else os.mknod)(target)
    _mount(entry.path, target)


def _make_sockets(channel: socket.socket, mounts: dict[str, str]) -> None:
    try:
        _unshare()
    except OSError as error:
        is_limited = error.errno == errno.ENOSPC
        channel.send(f"{'by a limit in /proc/sys/user' if is_limited else error.strerror}".encode())
        return
    with contextlib.suppress(OSError):  # where mounts are forbidden, the ports are still of use
        _mount("none", "/", MS_REC | MS_SLAVE)
        for target, source in mounts.items():
            with contextlib.suppress(OSError):
                _mount_at(source, target)
    channel.send(b"ready")
    while family := channel.recv(1):
        try:
            with socket.socket(family[0]) as sock:
                socket.send_fds(channel, [family], [sock.fileno()])
        except OSError:
            channel.send(family)


# The parent


class _Relays:
    def __init__(self, channel: socket.socket) -> None:
        self._channel = channel
        self._lock = threading.Lock()
        self._poll = select.poll()
        self._served: dict[int, tuple[socket.socket, Callable[[socket.socket], None]]] = {}

    def _inner_socket(self, family: int) -> socket.socket:
        with self._lock:
            self._channel.send(bytes([family]))
            fds = socket.recv_fds(self._channel, 1, 1)[1]
        if not fds:
            raise OSError("no socket")
        return socket.socket(fileno=fds[0])

    def _serve(self, listener: socket.socket, handle: Callable[[socket.socket], None]) -> None:
        listener.listen(socket.SOMAXCONN)
        self._served[listener.fileno()] = listener, handle
        self._poll.register(listener, select.POLLIN)

    def lead_out(self, host: str, port: int) -> None:
        listener = self._inner_socket(_family(host))
        listener.bind((host, port))
        self._serve(listener, lambda inner: _relay(inner, _connect(socket.socket, host, port)))

    def lead_in(self) -> int:
        """Open the HTTP proxy that leads into the namespaces, and return its port."""
        listener = socket.create_server(("127.0.0.1", 0))
        self._serve(listener, self._tunnel)
        return int(listener.getsockname()[1])

    def _tunnel(self, outer: socket.socket) -> None:
        """Serve one CONNECT. The machine's loopback is tried too: a test may serve a webhook."""
        with outer.makefile("rb") as lines:
            name, _, port = lines.readline(200).decode().split()[1].rpartition(":")
            while lines.readline(200).strip():
                continue
        for make in (self._inner_socket, socket.socket):
            for host in {*LOOPBACKS["localhost"]} & {*LOOPBACKS.get(name, [name.strip("[]")])}:
                if inner := _connect(make, host, int(port)):
                    outer.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                    _relay(outer, inner)
                    return
        outer.sendall(b"HTTP/1.1 502 connection refused: the operator does not listen\r\n\r\n")

    def run(self) -> None:
        """Accept connections until the input ends."""
        self._poll.register(sys.stdin, select.POLLIN)
        while True:
            for fd, _ in self._poll.poll():
                if fd not in self._served:
                    return
                listener, handle = self._served[fd]
                with contextlib.suppress(OSError):
                    arguments = handle, listener.accept()[0]
                    threading.Thread(target=_handle, args=arguments, daemon=True).start()


def _handle(handle: Callable[[socket.socket], None], connection: socket.socket) -> None:
    with connection, contextlib.suppress(OSError, ValueError, IndexError):
        handle(connection)


def _family(host: str) -> int:
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def _connect(make: Callable[[int], socket.socket], host: str, port: int) -> socket.socket | None:
    with contextlib.suppress(OSError):
        sock = make(_family(host))
        if sock.connect_ex((host, port)) == 0:
            return sock
        sock.close()
    return None


def _relay(one: socket.socket, other: socket.socket | None) -> None:
    if other is None:
        _reset(one)
        return
    with other:
        back = threading.Thread(target=_copy, args=(other, one), daemon=True)
        back.start()
        _copy(one, other)
        back.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    """Relay one direction of a connection, propagating resets because some faults inject them."""
    try:
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(CHUNK_BYTES):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        _reset(source)
        _reset(target)


def _reset(sock: socket.socket) -> None:
    """Make `close` send a TCP reset, and wake the reader thread."""
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        sock.shutdown(socket.SHUT_RD)


@contextlib.contextmanager
def _mount_point(path: str) -> Iterator[None]:
    """Keep an empty directory to mount on during the block. Its last user removes it."""
    while True:
        with contextlib.suppress(FileExistsError):
            os.mkdir(path)
            os.chmod(path, 0o1777)
        with contextlib.suppress(FileNotFoundError):
            fd = os.open(path, os.O_DIRECTORY | os.O_NOFOLLOW)
            fcntl.flock(fd, fcntl.LOCK_SH)
            if os.path.samestat(os.fstat(fd), os.stat(path)):
                break
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.rmdir(path)


def hold(mounts: dict[str, str], own_ports: list[int]) -> None:
    """Make the namespaces, and relay connections until the input ends.

    `mounts` has the source of each target. The machine's `own_ports` are not relayed.
    """
    with contextlib.ExitStack() as stack:
        # A private copy of /tmp would hide the operator's new files from the test.
        for target in [each for each in mounts if os.path.dirname(each) == "/tmp"]:
            try:
                stack.enter_context(_mount_point(target))
            except OSError:
                del mounts[target]
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        if (child := os.fork()) == 0:
            try:
                ours.close()
                _make_sockets(theirs, mounts)
            finally:
                os._exit(0)
        theirs.close()
        stack.callback(os.waitpid, child, 0)
        stack.callback(ours.shutdown, socket.SHUT_RDWR)
        if (answer := ours.recv(200).decode()) != "ready":
            print(json.dumps({"error": answer}), flush=True)
            return
        relays = _Relays(ours)
        for host, port in set(listeners(os.getpid())):
            if port not in own_ports:
                with contextlib.suppress(OSError):
                    relays.lead_out(host, port)
        print(json.dumps({"pid": child, "proxy": relays.lead_in()}), flush=True)
        relays.run()


def enter(pid: str, command: list[str]) -> None:
    """Replace this process by the command, in the namespaces of the process `pid`."""
    directory = os.getcwd()
    for name in ("user", "net", "mnt"):
        path = f"/proc/{pid}/ns/{name}"
        if not os.path.samefile(path, f"/proc/self/ns/{name}"):
            _check(_libc.setns(os.open(path, os.O_RDONLY), 0))
    os.chdir(directory)
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, which is inherited
        signal.signal(number, signal.SIG_DFL)
    os.execvp(command[0], command)


if __name__ == "__main__":
    try:
        if sys.argv[1] == "hold":
            hold(**json.loads(sys.argv[2]))
        else:
            enter(sys.argv[2], sys.argv[3:])
    except OSError as failure:
        sys.exit(f"{sys.argv[-1] if sys.argv[1] == 'hold' else sys.argv[3]}: {failure}")
