"""`python -m k8slite.scheduler`: a separate scheduler for an existing cluster.

It needs a kubeconfig (`k8slite kubeconfig` prints one). To run it beside the cluster's own
scheduler, set another `--leader-elect-name`.
"""

from __future__ import annotations

import argparse
import logging
import socket
import sys

import trio

from k8slite.client.kubeconfig import read_kubeconfig
from k8slite.scheduler.config import DEFAULT_CONFIGURATION
from k8slite.scheduler.loader import check_configuration, load_configuration
from k8slite.scheduler.scheduler import SchedulerConfig, open_scheduler
from raftkv.base.host import parse_address
from raftkv.base.linux.host import OsHost


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m k8slite.scheduler", description=__doc__)
    add = parser.add_argument
    add("--config", metavar="FILE", help="a KubeSchedulerConfiguration")
    add("--kubeconfig", metavar="FILE", required=True, help="how to reach the API server")
    add(
        "--leader-elect-name",
        default="kube-scheduler",
        metavar="NAME",
        help="name of the Lease in kube-system for leader election (default: %(default)s)",
    )
    add("--metrics", default="", metavar="HOST:PORT", help="serve metrics at this address")
    return parser


async def _run(config: SchedulerConfig) -> None:
    async with open_scheduler(config, OsHost(config.identity)) as scheduler:
        if scheduler.metrics_address is not None:
            sys.stdout.write(f"http://{scheduler.metrics_address}/metrics\n")
            sys.stdout.flush()
        await trio.sleep_forever()


def main() -> int:
    """The command; its exit code."""
    arguments = _parser().parse_args()
    logging.basicConfig(level=logging.INFO)
    try:
        if arguments.config:
            check_configuration(arguments.config)
        config = SchedulerConfig(
            client=read_kubeconfig(arguments.kubeconfig, "kube-scheduler"),
            identity=f"{socket.gethostname()}-{arguments.leader_elect_name}",
            configuration=(
                load_configuration(arguments.config) if arguments.config else DEFAULT_CONFIGURATION
            ),
            lease_name=arguments.leader_elect_name,
            metrics=parse_address(arguments.metrics) if arguments.metrics else None,
        )
        trio.run(_run, config)
    except (OSError, ValueError) as error:
        sys.stderr.write(f"scheduler: {error}\n")
        return 1
    except KeyboardInterrupt:
        return 0
    return 0


if __name__ == "__main__":
    sys.exit(main())
