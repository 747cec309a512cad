"""Sends operations to one client process, and diagnoses it if it does not answer."""

from __future__ import annotations

import contextlib
import os
from typing import Final

import trio

from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.journal.verdict import seconds
from k8slite.lab.workloads.application import protocol
from k8slite.lab.workloads.application.protocol import Answer, Nonsense, Operation

LINE_BYTES_MAX: Final = 1 << 16
VALUE_BYTES_MAX: Final = 48 << 20
"""The longest answer with a value. It must fit a line of the journal, which may have 64 MiB."""
CHUNK_BYTES: Final = 1 << 16
ERRORS_BYTES_MAX: Final = 4096
ERRORS_LINES_MAX: Final = 15
ERRORS_PAUSE_SECONDS: Final = 0.005
"""The pause between reads of standard error, so a flood slows the program and not the runner."""
QUOTE_LENGTH_MAX: Final = 120
EXIT_SECONDS: Final = 1.0
STOP_SECONDS: Final = 5.0
CANNOT_RUN: Final = (126, 127)


class Misbehaviour(Exception):
    """A program has not answered an operation. The message completes "the client ..."."""

    def __init__(self, what: str, hint: str) -> None:
        super().__init__(what)
        self.hint = hint


class Silence(Misbehaviour):
    """Raised when the client program does not answer in time."""


class Crash(Misbehaviour):
    """The program has ended."""


class Stray(Misbehaviour):
    """The program has printed nonsense, or cannot be started. Waiting does not mend that."""


class Surplus(Stray):
    """Raised for an unsolicited answer, which means that earlier ones may be mismatched."""


class Program:
    """A process that a `Launcher` has started. After any Misbehaviour, it must be stopped."""

    def __init__(self, process: trio.Process, nursery: trio.Nursery) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        self._process = process
        self._input, self._output, self._errors = process.stdin, process.stdout, process.stderr
        self._unread = bytearray()
        self._last_errors = b""
        self._errors_ended = trio.Event()
        self._last: Operation | None = None
        nursery.start_soon(self._read_errors)

    @property
    def is_new(self) -> bool:
        """Whether the program has not answered yet, and so may still be starting."""
        return self._last is None

    @property
    def has_ended(self) -> bool:
        return self._process.returncode is not None

    @property
    def errors(self) -> list[str]:
        """The last lines of its standard error."""
        lines = self._last_errors.decode(errors="replace").splitlines()
        return [redacted(_printable(line)) for line in lines if line.strip()][-ERRORS_LINES_MAX:]

    async def _read_errors(self) -> None:
        with contextlib.suppress(trio.ClosedResourceError):
            while chunk := await self._errors.receive_some(CHUNK_BYTES):
                self._last_errors = (self._last_errors + chunk)[-ERRORS_BYTES_MAX:]
                await trio.sleep(ERRORS_PAUSE_SECONDS)
        self._errors_ended.set()

    async def ask(self, operation: Operation, patience: float, *, is_last: bool = False) -> Answer:
        """Send an operation, and with `is_last` end the input. Raises Misbehaviour."""
        self.check_quiet()
        with trio.move_on_after(patience) as waiting:
            with contextlib.suppress(trio.BrokenResourceError):  # its output says why
                await self._input.send_all(f"{operation.line}\n".encode())
            if is_last:
                await self._input.aclose()
            line = await self._line(operation)
        if waiting.cancelled_caught:
            hint = "give its connections a timeout, or raise the `timeout` of the load"
            if self._unread.strip():
                hint = f"it printed {_quoted(self._unread)}: end each answer with a newline"
            raise Silence(f"did not answer {operation.line} within {seconds(patience)}", hint)
        if line is None:
            raise await self._crash(operation)
        try:
            answer = protocol.read_answer(line, operation)
        except Nonsense as error:
            raise Stray(f"answered {operation.line} with {_quoted(line)}", str(error)) from None
        self._last = operation
        if not is_last:
            self.check_quiet()
        return answer._replace(error=redacted(answer.error)) if answer.error else answer

    async def _line(self, operation: Operation) -> bytes | None:
        """The next line that is not blank, or None at the end of the output."""
        is_short = operation.returns in (None, protocol.number_or_null, protocol.token)
        limit = LINE_BYTES_MAX if is_short else VALUE_BYTES_MAX
        received = 0
        while chunk := await self._output.receive_some(CHUNK_BYTES):
            received += len(chunk)
            self._unread += chunk if self._unread else chunk.lstrip()
            if (end := self._unread.find(b"\n", -len(chunk))) >= 0:
                line, self._unread = bytes(self._unread[:end]), self._unread[end:]
                return line
            if received > limit:
                what = f"answered {operation.line} with over {limit:,} bytes"
                raise Stray(f"{what}: {_quoted(self._unread)}", protocol.ONLY_ANSWERS)
        return None

    def check_quiet(self) -> None:
        """Raise Stray if it has printed something although no operation is in flight."""
        if self._last is None:
            return  # whatever it prints while it starts is taken for its first answer
        with contextlib.suppress(BlockingIOError):
            self._unread += os.read(self._output.fileno(), CHUNK_BYTES)  # type: ignore[attr-defined]
        extra, self._unread = bytes(self._unread).strip(), bytearray()
        if any(map(protocol.is_answer, extra.splitlines())):
            what = f"answered {self._last.line} twice, the second time with {_quoted(extra)}"
            raise Surplus(what, "print exactly one line for each operation")
        if extra:
            what = f"printed {_quoted(extra)} after its answer to {self._last.line}"
            raise Stray(what, protocol.ONLY_ANSWERS)

    async def _crash(self, operation: Operation) -> Misbehaviour:
        with trio.move_on_after(EXIT_SECONDS):
            await self._process.wait()
            await self._errors_ended.wait()
        code = self._process.returncode
        why = "".join(f": {line}" for line in self.errors[-1:])
        if code in CANNOT_RUN and self.is_new:
            hint = "check its command, which `run` starts in the directory of the scenario"
            return Stray(f"cannot be started{why}", hint)
        how = "closed its output" if code is None else f"ended with exit code {code}"
        hint = 'it must answer operations until its input ends, with "fail" or "info" for errors'
        return Crash(f"{how} instead of answering {operation.line}{why}", hint)

    async def answers_at_end(self) -> bool:
        """Whether a silent program answers once its input is closed, as it does if it buffers."""
        await self._input.aclose()
        with trio.move_on_after(EXIT_SECONDS):
            return not self._unread and b"\n" in await self._output.receive_some(CHUNK_BYTES)
        return False

    async def stop(self) -> None:
        """Kill the program and its children, so that it cannot act after its replacement began."""
        with trio.move_on_after(STOP_SECONDS, shield=True):
            await self._errors.aclose()
            await self._process.wait()
        await trio.aclose_forcefully(self._input)
        await trio.aclose_forcefully(self._output)


def _printable(text: str) -> str:
    return "".join(each if each.isprintable() else " " for each in text[: 4 * QUOTE_LENGTH_MAX])


def _quoted(output: bytes | bytearray) -> str:
    text = _printable(output[:QUOTE_LENGTH_MAX].decode(errors="replace").partition("\n")[0])
    ellipsis = "..." if len(text) >= QUOTE_LENGTH_MAX else ""
    return f"`{text.strip()}{ellipsis}`"
