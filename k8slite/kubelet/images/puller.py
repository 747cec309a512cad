"""Pulls images in child processes: one for each image, with a limit on their number.

Concurrent requests for the same image share one pull. A pull is not cancelled when its pod is
deleted, as other pods may need the image too. A failed pull is not repeated before the time that
the registry has asked for; until then its error is returned.
"""

from __future__ import annotations

import math
import os
import subprocess
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

import attrs
import orjson
import trio

from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.store import ImageStore, StoredImage
from k8slite.pinned_code import require_unchanged
from raftkv.base.python import module_command

PULLS_MAX: Final = 3
RETRY_AFTER_SECONDS_MAX: Final = 3600.0
QUICK_PAUSE_FACTOR: Final = 20
"""A quick pull that failed is not repeated for this multiple of the time that it took. So a node
that is offline loses little time, and one that is online again soon notices.
"""
QUICK_PAUSE_SECONDS_MAX: Final = 300.0
Way = Sequence[str] | Callable[..., subprocess.Popen[bytes]]
"""How to start processes in a network with access to registries: a command prefix, or a function
like subprocess.Popen.
"""


class PullError(Exception):
    """Raised when the image could not be pulled.

    The message is shown to users. `not_found` means that its registry lacks it.
    """

    def __init__(self, text: str, *, not_found: bool = False) -> None:
        super().__init__(text)
        self.not_found = not_found


class _Request(NamedTuple):
    image: str
    credentials: tuple[Credential, ...]
    quick: bool


@attrs.define
class _Pull:
    """A shared image pull. Identical requests reuse its result until `expires` (trio time)."""

    done: trio.Event = attrs.field(factory=trio.Event)
    answer: dict[str, Any] = attrs.field(factory=lambda: {"error": "the pull was cancelled"})
    expires: float = math.inf


class Puller:
    """Runs a kubelet's image pulls."""

    def __init__(self, store: ImageStore, nursery: trio.Nursery, way: Way = ()) -> None:
        self._store = store
        self._nursery = nursery
        self._way = way
        self._pulls: dict[_Request, _Pull] = {}
        # Quick pulls have their own slots, so that they do not wait for large or stuck ones.
        self._slots = {quick: trio.CapacityLimiter(PULLS_MAX) for quick in (False, True)}

    async def pull(
        self, image: str, credentials: Sequence[Credential], *, quick: bool = False
    ) -> StoredImage:
        """Pull the current version of the image. Raises PullError.

        `quick` means that the caller has a substitute, so give up within seconds if no registry
        answers.
        """
        request = _Request(image, tuple(credentials), quick)
        now = trio.current_time()
        self._pulls = {key: each for key, each in self._pulls.items() if each.expires > now}
        pull = self._pulls.get(request)
        if pull is None:
            pull = self._pulls[request] = _Pull()
            self._nursery.start_soon(self._run, request, pull)
        await pull.done.wait()
        if "error" in pull.answer:
            raise PullError(pull.answer["error"], not_found=pull.answer.get("not_found", False))
        found = self._store.resolve(pull.answer["id"])
        if found is None:
            raise PullError(f"image {image} was removed while it was pulled")
        return found

    async def _run(self, request: _Request, pull: _Pull) -> None:
        pause = 0.0
        try:
            async with self._slots[request.quick]:
                started = trio.current_time()
                pull.answer = await self._ask_child(request)
            pause = min(pull.answer.get("retry_after", 0.0), RETRY_AFTER_SECONDS_MAX)
            if request.quick and "error" in pull.answer and not pull.answer.get("not_found"):
                lost = trio.current_time() - started
                pause = max(pause, min(QUICK_PAUSE_FACTOR * lost, QUICK_PAUSE_SECONDS_MAX))
        finally:
            pull.expires = trio.current_time() + pause
            pull.done.set()

    async def _ask_child(self, request: _Request) -> dict[str, Any]:
        document = {
            "store": str(self._store.directory),
            "image": request.image,
            "credentials": [attrs.asdict(each) for each in request.credentials],
            "quick": request.quick,
        }
        try:
            done = await _run(self._way, orjson.dumps(document))
        except (OSError, subprocess.SubprocessError) as error:
            return {"error": f"the puller cannot be started: {error}"}
        try:
            return dict(orjson.loads(done.stdout))
        except orjson.JSONDecodeError:
            words = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            return {"error": f"the puller ended with {done.returncode}: {words}"}


async def _run(way: Way, request: bytes) -> subprocess.CompletedProcess[bytes]:
    """Run the pull subprocess. Raises OSError or subprocess.SubprocessError."""
    require_unchanged(os.path.dirname(__file__))
    command = module_command("k8slite.kubelet.images.child")
    if not callable(way):
        return await trio.run_process(
            [*way, *command], stdin=request, capture_stdout=True, capture_stderr=True, check=False
        )
    pipe = subprocess.PIPE
    process = way(command, stdin=pipe, stdout=pipe, stderr=pipe)
    try:
        output, errors = await trio.to_thread.run_sync(
            process.communicate, request, abandon_on_cancel=True
        )
    except trio.Cancelled:
        process.kill()
        raise
    return subprocess.CompletedProcess(command, process.returncode, output, errors)


def docker_config_path() -> str:
    """Return the path of the user's docker `config.json`, which may not exist."""
    directory = os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker")
    return os.path.join(directory, "config.json")
