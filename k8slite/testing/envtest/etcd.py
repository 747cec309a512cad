"""envtest's `etcd`: one member of raftkv that serves etcd's API."""

from __future__ import annotations

import argparse
import sys
from urllib.parse import urlsplit

import trio

from k8slite.testing.envtest.program import run_program
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost
from raftkv.etcd import open_front
from raftkv.server import ServerConfig, open_server


async def _serve(arguments: argparse.Namespace) -> None:
    url = urlsplit(arguments.listen_client_urls.partition(",")[0])
    if url.scheme != "http" or not url.hostname or url.port is None:
        raise ValueError(f"--listen-client-urls={url.geturl()}: must be like http://127.0.0.1:2379")
    config = ServerConfig(
        data_dir=arguments.data_dir,
        client_address=Address("127.0.0.1", 0),
        campaign_at_start=True,
        fsync=False,
    )
    host = OsHost()
    async with (
        open_server(config, host) as server,
        open_front(
            server,
            Address(url.hostname, url.port),
            host,
            tls=None,
            peers_secure=False,
            cluster=config.cluster,
            election_seconds=config.election_seconds,
        ),
    ):
        await trio.sleep_forever()


def main() -> int:
    """Run the `etcd` replacement and return its exit code."""
    parser = argparse.ArgumentParser(prog="etcd", description=__doc__, allow_abbrev=False)
    parser.add_argument("--data-dir", required=True, help="where the log is kept")
    parser.add_argument("--listen-client-urls", required=True, help="http://HOST:PORT")
    for flag in ("--advertise-client-urls", "--listen-peer-urls", "--unsafe-no-fsync"):
        parser.add_argument(flag, nargs="?", help="has no effect")
    return run_program(parser, _serve)


if __name__ == "__main__":
    sys.exit(main())
