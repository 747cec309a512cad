"""Stores records in each way that Linux offers: `careful_program.py careful|careless WAY...`.

Each way has a process and a directory. It prints `WAY N` to acknowledge record N, and stops at its
first error. The careless twin never syncs its data, and takes a short write for a whole one.
"""

import ctypes
import mmap
import os
import sys
import threading

RECORDS, SIZE = 5, 3 * 4096
IS_CAREFUL = sys.argv[1:2] == ["careful"]
AIO_CALLS = (206, 209, 208) if os.uname().machine == "x86_64" else (0, 2, 4)
libc = ctypes.CDLL(None, use_errno=True)


def record(number):
    return b"".join(b"%d:%05d," % (number, each) for each in range(SIZE // 8))


def stored(directory, number):
    """What a way has of a record: in a file of its own, or else in its log."""
    if (directory / str(number)).exists():
        return (directory / str(number)).read_bytes()
    return (directory / "log").read_bytes()[number * SIZE : (number + 1) * SIZE]


def sync(fd):
    if IS_CAREFUL:
        os.fsync(fd)


def write_all(number, write):
    """`write` gets the rest of the record, aligned in memory, and its offset in a log."""
    data, done = mmap.mmap(-1, SIZE), 0
    data.write(record(number))
    while done < SIZE:
        written = write(memoryview(data)[done:], number * SIZE + done)
        done = done + written if IS_CAREFUL else SIZE


def log(flags=0):
    return os.open("log", os.O_RDWR | flags)


def plain(number, fd=None):
    fd = fd or log(os.O_APPEND)
    write_all(number, lambda data, at: os.write(fd, data))
    sync(fd)


def direct(number):
    plain(number, log(os.O_APPEND | os.O_DIRECT))


def synchronous(number):
    fd = log(os.O_DSYNC if IS_CAREFUL else 0)
    write_all(number, lambda data, at: os.pwrite(fd, data, at))


def vectored(number):
    fd = log(os.O_DIRECT)
    parts = slice(512), slice(512, 4096), slice(4096, 8192), slice(8192, SIZE)
    write_all(number, lambda data, at: os.pwritev(fd, [data[each] for each in parts], at))
    sync(fd)


def flagged(number):
    """Use libc's pwritev2, because portable Python builds do not support its flags."""
    append, data_sync = 0x10, 0x2
    flags = append | (data_sync if IS_CAREFUL else 0)

    def write(data, at):
        vector = (ctypes.c_long * 2)(ctypes.addressof(ctypes.c_char.from_buffer(data)), len(data))
        if (written := libc.pwritev2(log(), vector, 1, ctypes.c_long(0), flags)) < 0:
            raise OSError(ctypes.get_errno(), "pwritev2")
        return written

    write_all(number, write)


def copied(number):
    source, fd = libc.memfd_create(b"record", 0), log()
    os.write(source, record(number))
    os.lseek(fd, number * SIZE, os.SEEK_SET)
    write_all(number, lambda data, at: os.sendfile(fd, source, at % SIZE, 1 << 30))
    sync(fd)


def mapped(number):
    os.ftruncate(log(), (number + 1) * SIZE)
    memory = mmap.mmap(log(), 0)
    memory[-SIZE:] = record(number)
    if IS_CAREFUL:
        memory.flush()


def asynchronous(number):
    (setup, submit, collect), context, fd = AIO_CALLS, ctypes.c_long(), log(os.O_DIRECT)
    libc.syscall(setup, 1, ctypes.byref(context))

    def perform(operation, *arguments):
        request = (ctypes.c_long * 8)(0, 0, fd << 32 | operation, *arguments)
        event, one = (ctypes.c_long * 4)(), ctypes.c_long(1)
        if libc.syscall(submit, context, one, ctypes.byref(ctypes.pointer(request))) < 0:
            raise OSError(ctypes.get_errno(), "io_submit")
        assert libc.syscall(collect, context, one, one, event, None) == 1
        if event[2] < 0:
            raise OSError(-event[2], "io_getevents")
        return event[2]

    def write(data, at):
        return perform(1, ctypes.addressof(ctypes.c_char.from_buffer(data)), len(data), at)

    write_all(number, write)
    if IS_CAREFUL:
        perform(2)


def renamed(number):
    plain(number, os.open("draft", os.O_CREAT | os.O_WRONLY))
    os.rename("draft", str(number))
    sync(os.open(".", os.O_RDONLY))


def unnamed(number):
    fd, directory = os.open(".", os.O_TMPFILE | os.O_WRONLY), os.open(".", os.O_RDONLY)
    plain(number, fd)
    os.link(f"/proc/self/fd/{fd}", str(number), dst_dir_fd=directory)
    sync(directory)


def linked(number):
    fd = os.open("draft", os.O_CREAT | os.O_WRONLY)
    os.link("draft", str(number))
    os.unlink("draft")
    plain(number, fd)
    sync(os.open(".", os.O_RDONLY))


def executed(number):
    if child := os.fork():
        if code := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]):
            raise OSError(code, "the new program")
        return
    command = [sys.executable, "-I", "-S", __file__, sys.argv[1], str(number)]
    threading.Thread(target=os.execv, args=(sys.executable, command)).start()
    threading.Event().wait()


WAYS = {
    each.__name__: each
    for each in (
        plain, direct, synchronous, vectored, flagged, copied, mapped, asynchronous, renamed,
        unnamed, linked, executed,
    )
}  # fmt: skip


def store_all(way):
    os.chdir(way)
    try:
        for number in range(RECORDS):
            WAYS.get(way, plain)(number)
            os.write(1, f"{way} {number}\n".encode())
        os.write(1, f"{way} ended 0\n".encode())
    except OSError as error:
        os.write(1, f"{way} ended {error.errno}\n".encode())


def main():
    """It begins when it reads the name of the file for its output."""
    os.dup2(os.open(input(), os.O_CREAT | os.O_WRONLY | os.O_APPEND), 1)
    for way in sys.argv[2:]:
        if not os.fork():
            store_all(way)
            return
    input()


if __name__ == "__main__":
    try:
        plain(int(sys.argv[2])) if sys.argv[2].isdigit() else main()
    except OSError as error:
        sys.exit(error.errno)
