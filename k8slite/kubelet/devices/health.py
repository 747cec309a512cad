"""The health of DRA devices, reported by their drivers.

A report is valid for the time set by the driver (30 s by default), and until its stream ends.

Owns the latest report for each device.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.kubelet.plugins.registry import Plugin, dial

log = logging.getLogger(__name__)

SERVICES: Final = tuple(f"{each}.DRAResourceHealth" for each in ("v1", "v1beta1", "v1alpha1"))
"""The service names that drivers register. All versions have the same messages."""
WORDS: Final = ("Unknown", "Healthy", "Unhealthy")
COUNTS_SECONDS: Final = 30.0
AGAIN_SECONDS: Final = 5.0
MESSAGE_MAX: Final = 1024


def health_service(plugin: Plugin) -> str:
    """Return the newest health service that both the driver and we support, or "" if there is none.

    Pure.
    """
    return next((each for each in SERVICES if each in plugin.versions), "")


@attrs.define
class DeviceHealth:
    """Tracks the device health that DRA drivers report, and calls `changed` on each change."""

    changed: Callable[[], None] = lambda: None
    _known: dict[tuple[str, str, str], tuple[int, str, float]] = attrs.field(factory=dict)
    """By driver, pool and device: the health value, a message, and the time of expiry."""

    def of(self, driver: str, pool: str, device: str) -> Obj:
        """Return the device's health in the format of the pod's status."""
        word, message, until = self._known.get((driver, pool, device), (0, "", 0.0))
        if until < trio.current_time():
            return {"health": WORDS[0]}
        return {"health": WORDS[word], **({"message": message} if message else {})}

    async def follow(self, plugin: Plugin, is_there: Callable[[], bool]) -> None:
        """Watch a driver's reports while it is registered."""
        from k8slite.kubelet.devices.claim_messages import MESSAGES
        from raftkv.base.grpc.channel import open_channel
        from raftkv.base.grpc.protocol import Method
        from raftkv.base.grpc.status import GrpcError, Status

        path = f"/{health_service(plugin)}/NodeWatchResources"
        method = Method(path, MESSAGES["DeviceHealths"])
        while is_there():
            try:
                async with (
                    open_channel(dial(plugin)) as channel,
                    channel.stream(method, MESSAGES["Claims"]()) as answers,
                ):
                    async for answer in answers:
                        self._note(plugin.name, answer)
            except GrpcError as error:
                if error.status is Status.UNIMPLEMENTED:
                    return
                log.info("cannot watch device health driver=%s: %s", plugin.name, error)
            self._known = {key: of for key, of in self._known.items() if key[0] != plugin.name}
            self.changed()
            await trio.sleep(AGAIN_SECONDS)

    def _note(self, driver: str, answer: Any) -> None:
        before = dict(self._known)
        now = trio.current_time()
        for each in answer.devices:
            counts = each.health_check_timeout_seconds
            word = each.health if each.health in range(len(WORDS)) else 0
            message = each.message
            if len(message) > MESSAGE_MAX:
                message = f"{message[: MESSAGE_MAX - 3]}..."
            key = driver, each.device.pool_name, each.device.device_name
            self._known[key] = word, message, now + (counts if counts > 0 else COUNTS_SECONDS)
        if any(before.get(key, (0, ""))[:2] != of[:2] for key, of in self._known.items()):
            self.changed()
