"""A container's command and environment, from its configuration and its image. Pure."""

from __future__ import annotations

import signal
from typing import Final

from k8slite.api.values.numbers import is_count
from k8slite.kubelet.images.config import ImageConfig
from k8slite.kubelet.runtime.interface import ContainerConfig, RuntimeFailure

RTMIN, RTMAX = 34, 64  # as containerd counts, whatever the host's C library reserves
SIGNALS: Final = {
    **{name: int(number) for name, number in signal.Signals.__members__.items()},
    **{f"SIGRTMIN+{n}": RTMIN + n for n in range(1, RTMAX - RTMIN)},
    **{f"SIGRTMAX-{n}": RTMAX - n for n in range(1, RTMAX - RTMIN)},
}


def command_of(config: ContainerConfig, image: ImageConfig) -> tuple[str, ...]:
    """Build a container's command line.

    `command` replaces both the image's entrypoint and its cmd, and `args` replaces only the cmd.

    Raises RuntimeFailure if the result is empty.
    """
    if config.command:
        words = config.command + config.args
    else:
        entrypoint = () if image.entrypoint == ("",) else image.entrypoint  # ENTRYPOINT [""] resets
        words = entrypoint + (config.args or image.command)
    if not words:
        raise RuntimeFailure(f"container {config.name}: no command specified")
    return words


def environment_of(config: ContainerConfig, image: ImageConfig, *, hostname: str) -> dict[str, str]:
    """Return the runtime's variables, overridden by the image's, and those by the container's."""
    env = {"HOSTNAME": hostname, **({"TERM": "xterm"} if config.tty else {})}
    env.update(entry.partition("=")[::2] for entry in image.env if "=" in entry)
    env.update(config.env)
    return env


def stop_signal_of(config: ContainerConfig, image: ImageConfig) -> int:
    """Return the stop signal, by name (`SIGQUIT`, `QUIT`, `SIGRTMIN+3`) or number; SIGTERM by
    default.
    """
    text = (config.stop_signal or image.stop_signal).upper()
    if is_count(text):
        return int(text)
    name = text if text.startswith("SIG") else f"SIG{text}"
    return SIGNALS.get(name, int(signal.SIGTERM))
