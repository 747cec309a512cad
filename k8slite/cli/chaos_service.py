"""`k8slite chaos service`: run the ready-made availability tests on a Service."""

from __future__ import annotations

import argparse
from typing import Any, Final

from k8slite.cli import chaos_suites
from k8slite.cli.common import add_command
from raftkv.base.cli.parser import UsageError, seconds

TESTS: Final = ("crash", "node", "zone", "dependency", "drain", "rollout")
DESCRIPTION: Final = """\
Test whether an HTTP or gRPC Service stays available, and name the cause of each failure. Use -f to
deploy it into a temporary realistic cluster, or --name to test it in a running cluster.

  crash        Does the service stay up when one pod crashes?
  node, zone   Does it serve again once Kubernetes has noticed the loss?
  dependency   Does it recover, without restarts, from an outage of each --depends-on Service?
  drain        Does draining its nodes in turn drop requests, or never finish?
  rollout      Does a rolling update, of the service or of a dependency, drop requests?
"""
EPILOG: Final = f"""\
examples:
  k8slite chaos service default/web -f web.yaml --load-image web.tar --report out
  k8slite chaos service shop/api -f overlays/prod --path /orders --depends-on db
  k8slite chaos service default/web -f web.yaml -f traefik.yaml --via kube-system/traefik
  k8slite chaos service default/web --name local --only rollout,drain

{chaos_suites.EXIT_CODES}
"""
NODES: Final = 4
LOAD_FLAGS: Final = ("path", "method", "body", "status", "rate", "timeout", "connections")
TRAFFIC_FLAGS: Final = ("via", "protocol", "grpc_method")
RATE_MIN: Final = 5.0
"""With fewer requests per second, a test would miss an outage or have too few to judge."""


def _header(text: str) -> tuple[str, str]:
    name, colon, value = text.partition(":")
    if not colon:
        raise argparse.ArgumentTypeError("write a header as 'NAME: VALUE'")
    return name, value.strip()


def add_commands(actions: Any) -> None:
    words = "test a web service's availability, without a scenario"
    parser = add_command(actions, "service", words, _run, DESCRIPTION)
    parser.epilog = EPILOG
    add = parser.add_argument
    add(
        "service",
        metavar="NAMESPACE/NAME",
        help="the Service; add :PORT unless it is the first port",
    )
    chaos_suites.add_cluster_flags(parser, TESTS, NODES, named=("dependency", "rollout"))
    words = "a Service that it needs, as [NAMESPACE/]NAME; repeatable"
    add("--depends-on", metavar="SERVICE", action="append", help=words)
    words = "like --depends-on, but no request may fail while this Service is down"
    add("--optional", metavar="SERVICE", action="append", help=words)
    words = "how long proxies keep routing to a terminating pod in drain and rollout (default: 2s)"
    add("--propagation-delay", metavar="TIME", type=seconds, help=words)
    words = "send the load through this ingress controller or proxy, as [NAMESPACE/]NAME[:PORT]"
    add("--via", metavar="SERVICE", help=words)
    words = "the protocol; grpcs is gRPC with TLS (default: from appProtocol or the probes)"
    add("--protocol", type=str.lower, choices=("http", "https", "grpc", "grpcs"), help=words)
    words = "a unary gRPC method, as PACKAGE.SERVICE/METHOD (default: the standard health check)"
    add("--grpc-method", metavar="NAME", help=words)
    add("--path", help="the URL path to request (default: /, or with --via that of the Ingress)")
    add("--method", type=str.upper, help="the HTTP method (default: GET)")
    add(
        "-H",
        "--header",
        type=_header,
        action="append",
        help="a header, as 'NAME: VALUE'; repeatable",
    )
    add("--body", metavar="TEXT", help="the request body; for gRPC, JSON or base64:DATA")
    words = "an expected status code; repeatable (default: any below 400)"
    add("--status", metavar="CODE", type=int, action="append", help=words)
    reuse = parser.add_mutually_exclusive_group().add_argument
    words = "send requests on new connections, on reused ones, or on both (default: mixed)"
    reuse("--connections", choices=("new", "reused", "mixed"), help=words)
    reuse("--keep-alive", action="store_true", help="the same as --connections reused")
    add("--rate", metavar="N", type=float, help="requests per second (default: 20)")
    words = "how long to wait for each response (default: 5s)"
    add("--timeout", metavar="TIME", type=seconds, help=words)
    chaos_suites.add_output_flags(parser)


def _load(arguments: argparse.Namespace) -> dict[str, Any]:
    """Translate the flags into the options of an `http` load."""
    from k8slite.grammar.fields import duration_text

    load = {key: getattr(arguments, key) for key in ("service", *LOAD_FLAGS)}
    load["service"] = chaos_suites.qualified(arguments.service, arguments)
    if arguments.timeout is not None:
        load["timeout"] = duration_text(arguments.timeout)
    load |= {
        "via": arguments.via,
        "protocol": arguments.protocol,
        "grpcMethod": arguments.grpc_method,
        "headers": dict(arguments.header or ()) or None,
        "keepAlive": arguments.keep_alive or None,
        "connections": None if arguments.keep_alive else arguments.connections or "mixed",
    }
    return {key: value for key, value in load.items() if value is not None}


def _services(flags: list[str] | None, namespace: str) -> list[str]:
    names = (name.partition(":")[0] for text in flags or () for name in text.split(","))
    return [name if "/" in name else f"{namespace}/{name}" for name in names]


def _asks_for_websocket(arguments: argparse.Namespace) -> bool:
    headers = {name.lower(): value.lower() for name, value in arguments.header or ()}
    upgrades = "upgrade" in headers.get("connection", "") or headers.get("upgrade") == "websocket"
    return upgrades or 101 in (arguments.status or ())


def _run(arguments: argparse.Namespace) -> int:
    chaos_suites.check_flags(arguments, "service")
    if arguments.rate is not None and arguments.rate < RATE_MIN:
        raise UsageError(f"--rate must be at least {RATE_MIN:g}, or short outages would be missed")
    from k8slite.api.helpers.propagation import DELAY_SECONDS_MAX
    from k8slite.grammar.fields import Invalid
    from k8slite.lab.journal.secrets.hiding import Passwords
    from k8slite.lab.kits.service.suite.request import read_load
    from k8slite.lab.kits.service.suite.scenarios import PROPAGATION_DELAY, Demands
    from k8slite.lab.kits.service.suite.suite import Suite
    from k8slite.lab.workloads.http import NO_WEBSOCKETS

    given = arguments.propagation_delay
    delay = PROPAGATION_DELAY if given is None else given
    if not 0 <= delay <= DELAY_SECONDS_MAX:
        raise UsageError(f"--propagation-delay must be between 0s and {DELAY_SECONDS_MAX:g}s")
    if _asks_for_websocket(arguments):
        raise UsageError(NO_WEBSOCKETS)
    load = _load(arguments)
    passwords = Passwords(load, *arguments.setup or ())
    try:
        namespace, name, _ = read_load(load).address
    except Invalid as error:
        raise UsageError(passwords.hide_in_message(error.message)) from None
    needed = _services(arguments.depends_on, namespace)
    optional = _services(arguments.optional, namespace)
    own = ("depends_on", "optional", "propagation_delay", "header", *LOAD_FLAGS, "keep_alive")
    flags = chaos_suites.repeated_flags(arguments, (*TRAFFIC_FLAGS, *own))
    suite = Suite(
        service=f"{namespace}/{name}",
        load=load,
        dependencies=list(dict.fromkeys(needed + optional)),
        demands=Demands(propagation_delay=delay, optional=optional),
        words=["k8slite", "chaos", "service", arguments.service, *flags],
        # No test hits the control plane, so more than one would only cost CPU time.
        **chaos_suites.suite_fields(arguments, TESTS, nodes=NODES, control_planes=1),
    )
    return chaos_suites.run_suite(suite)
