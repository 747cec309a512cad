"""`python -m k8slite.programs.apiserver`: a single API server, with a store that runs elsewhere.

For benchmarks and debugging; use `k8slite up` to start a cluster.
"""

from __future__ import annotations

import argparse
import gc
import logging
import signal
import sys

import trio

from k8slite.apiserver.config import (
    ApiserverConfig,
)
from k8slite.apiserver.flags import add_flags, read_flags
from k8slite.apiserver.watchdog import watchdog
from k8slite.lab.injection.api.hook import open_apiserver
from raftkv.base.linux.host import OsHost

GC_THRESHOLDS = (50_000, 50, 100)


async def _serve(config: ApiserverConfig) -> None:
    """Run until a signal arrives; a second one stops without waiting for running requests."""
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as nursery:
            stop = trio.Event()
            nursery.start_soon(_run, config, stop, nursery.cancel_scope)
            await anext(signals)
            stop.set()
            await anext(signals)
            nursery.cancel_scope.cancel()


async def _run(config: ApiserverConfig, stop: trio.Event, all_of_it: trio.CancelScope) -> None:
    async with open_apiserver(config, OsHost(config.identity)) as server:
        sys.stdout.write(f"{server.url}\n")
        sys.stdout.flush()
        gc.collect()
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        with watchdog():
            await stop.wait()
    all_of_it.cancel()


def main() -> int:
    """The command; its exit code."""
    parser = argparse.ArgumentParser(
        prog="python -m k8slite.programs.apiserver", description=__doc__
    )
    add_flags(parser)
    arguments = parser.parse_args()
    logging.basicConfig(level=logging.WARNING)
    try:
        trio.run(_serve, read_flags(arguments))
    except (OSError, ValueError) as error:
        sys.stderr.write(f"apiserver: {error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
