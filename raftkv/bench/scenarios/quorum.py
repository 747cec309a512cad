"""Measure write throughput and latency for each cluster size, with real processes and disks.

To choose between 3, 5 and 7 members, add --failures. It also kills, freezes and slows down members,
and ends with a decision table after about six minutes.

examples:
  raftkv bench --sizes 3,5,7 --failures --report quorum.html
  raftkv bench --sizes 3,5 --sites london,frankfurt,washington --failures --compare etcd
  raftkv bench --sizes 3,5 --failures --hosts a,b,c,d,e
  raftkv bench --sizes 3,5 --clients 64 --compare etcd --svg quorum.svg
  raftkv bench --sizes 3,5 --rates auto              latency against offered load, up to saturation
  raftkv bench --sizes 3 --clients 64 --reads 0,90 --value-bytes 256,4096
  raftkv bench --sites washington=2,london=2,frankfurt=1 --leader london --rates 500
  raftkv bench --endpoints a:2379,b:2379,c:2379      a running cluster of raftkv or etcd
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from typing import Final

import attrs

from raftkv.base.cli.credentials import add_credentials, credentials_of
from raftkv.base.cli.parser import UsageError, seconds
from raftkv.base.cli.spellings import add_alias
from raftkv.base.own_files import ForeignFile
from raftkv.bench.cells import LoadOptions
from raftkv.bench.command import (
    Explicit,
    Outputs,
    add_output,
    check_output_files,
    conclude,
    election_timeout,
    numbers,
)
from raftkv.bench.disk import PERSISTENT_TEMPORARY
from raftkv.bench.hosts.ssh import Host, parse_hosts
from raftkv.bench.processes import BenchFailed, TlsFiles
from raftkv.bench.report import decision, decision_page, quorum_table, raw
from raftkv.bench.report.quorum_plot import draw
from raftkv.bench.report.quorum_table import show
from raftkv.bench.scenarios.failures import FailureMeasurement
from raftkv.bench.scenarios.grid import Measurement
from raftkv.bench.scenarios.outages import exit_code
from raftkv.bench.scenarios.setups import Grid, Remote
from raftkv.bench.sites.flags import MEMBERS_MAX, add_placement_flags, counts, placements_of, spread
from raftkv.bench.sites.placement import Placement
from raftkv.bench.sites.tables import site_name
from raftkv.bench.stores.etcd import version
from raftkv.bench.stores.links import PRESETS, parse_latency
from raftkv.bench.stores.remote import endpoints_of

AUTO_RATES: Final = [500 * 2**step for step in range(10)]
EXTRA_SECONDS: Final = 90.0
VALUE_BYTES_MAX: Final = 1024 * 1024
GRPC_VALUE_BYTES_MAX: Final = 60_000
"""Our gRPC load sends a request only if it fits into the first flow control window."""
KUBERNETES: Final = {"reads": "20", "value_bytes": "2048", "watchers": 3}
PLAIN: Final = {"reads": "0", "value_bytes": "256", "watchers": 0}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("members").add_argument
    add(
        "--sizes",
        default="1,3,5,7,9",
        action=Explicit,
        metavar="N,...",
        help="cluster sizes (default: %(default)s; with --failures 3,5,7)",
    )
    add(
        "--compare",
        choices=("etcd",),
        default=None,
        help="compare with this store, in alternating runs with the same protocol and load",
    )
    add("--no-fsync", action="store_true", help="acknowledge writes before fsync (unsafe)")
    add(
        "--latency",
        default="0",
        metavar="PRESET|MS[:JITTER]",
        help=f"one-way latency between members: {', '.join(PRESETS)} or milliseconds (default: 0)",
    )
    add(
        "--kill-leader",
        action="store_true",
        help="kill the leader half-way; measure the failover time, check that no write is lost",
    )
    add(
        "--election-timeout",
        type=election_timeout,
        metavar="TIME",
        help="election timeout of all stores, with a tenth of it as heartbeat (default: 1s)",
    )
    _add_failures(parser.add_argument_group("decision table"))
    _add_hosts(parser.add_argument_group("members on other machines"))
    _add_load(parser.add_argument_group("load"))
    sites = parser.add_argument_group("sites (see `raftkv plan --help`)")
    sites.add_argument(
        "--sites",
        type=counts,
        action="append",
        metavar="SITE=N,...",
        help="a placement of voters, or sites without numbers over which --sizes are spread; "
        "may be repeated",
    )
    sites.add_argument(
        "--client-site",
        type=site_name,
        default="",
        metavar="SITE",
        help="where the clients run (default: the leader's site)",
    )
    add_placement_flags(sites)
    remote = parser.add_argument_group("a running cluster, instead of --sizes")
    add = remote.add_argument
    add(
        "--endpoints",
        metavar="HOST:PORT,...",
        help="all members of an existing store; the benchmark uses its own key prefix and "
        "deletes its keys afterwards",
    )
    for part, words in (
        ("ca", "trusted CA certificate"),
        ("cert", "client certificate"),
        ("key", "client private key"),
    ):
        add(f"--tls-{part}", metavar="FILE", help=f"{words} (PEM)")
    add_credentials(remote)
    add = parser.add_argument
    add("--svg", default=None, metavar="FILE", help="write a chart of the results to this file")
    add("--report", metavar="FILE", help="also write a self-contained HTML page with charts")
    add(
        "--rounds",
        type=int,
        action=Explicit,
        default=3,
        metavar="N",
        help="repeat each measurement N times (default: 3)",
    )
    parser.set_defaults(has_fixed_rounds=False, has_fixed_sizes=False)
    add(
        "--extra-time",
        type=lambda text: 0.0 if text in ("0", "0s") else seconds(text),
        metavar="TIME",
        help="time budget for extra rounds when a comparison is undecided (default: 90s; 0 with "
        "--rounds)",
    )
    add_output(parser, csv=True)
    add_alias(parser, "--workload", "--request-mix")


def _add_failures(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add(
        "--failures",
        action="store_true",
        help="also measure with failed members, slow members and lost sites, in one table",
    )


def _add_hosts(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add(
        "--hosts",
        metavar="HOST[=IP[/LISTEN_IP]],...",
        help="start one member on each host, through ssh; behind NAT, IP is the public address",
    )
    add("--remote-raftkv", metavar="PATH", help="path of raftkv on the hosts, if not in their PATH")
    add("--remote-etcd", metavar="PATH", help="path of etcd on the hosts, if not in their PATH")
    add("--remote-dir", metavar="DIR", help="directory for data on the hosts (default: /var/tmp)")


def _add_load(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add(
        "--clients",
        default="1,16,64,256",
        metavar="N,...",
        help="concurrent clients (default: %(default)s; --failures uses the largest number)",
    )
    add(
        "--rates",
        "--rate",
        metavar="N,...|auto",
        help="open-loop request rates, instead of --clients; latency counts from each request's "
        "scheduled time",
    )
    add(
        "--seconds",
        type=seconds,
        default=2.0,
        metavar="TIME",
        help="duration of each measurement (default: 2s)",
    )
    add(
        "--protocol",
        choices=("auto", "raftkv", "etcd"),
        default="auto",
        help="how clients talk to raftkv: its native protocol or etcd's gRPC API (default: etcd's "
        "with --compare or --target all, or if --endpoints support no other)",
    )
    add(
        "--target",
        choices=("leader", "all"),
        help="send the load to the leader or to all members (default: leader; all for --endpoints "
        "with etcd's API)",
    )
    add("--connections", type=int, default=8, help="number of client connections (default: 8)")
    add("--value-bytes", metavar="N,...", help="value sizes in bytes (default: 256)")
    add(
        "--reads",
        metavar="PERCENT,...",
        help="percentages of requests that are linearizable reads (default: 0)",
    )
    add("--watchers", type=int, metavar="N", help="watches of all keys, spread over the members")
    add(
        "--workload",
        choices=("puts", "kubernetes"),
        default="puts",
        help="kubernetes: conditional writes of 2 KB, 20%% reads, and 3 watchers",
    )


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    parser.parse_args([], arguments)  # A caller's own namespace may lack the newer flags.
    try:
        check_output_files(arguments.dir, arguments.svg, arguments.report)
        grid = _grid(arguments)
        if arguments.failures:
            _check_failures(arguments, grid)
        if arguments.compare and not grid.hosts:
            version()
    except (ValueError, UsageError, ForeignFile, BenchFailed) as error:
        sys.stderr.write(f"bench quorum: {error}\n")
        return 1 if isinstance(error, BenchFailed) else 2
    return (_run_failures if arguments.failures else _run_loads)(grid, arguments)


def _run_loads(grid: Grid, given: argparse.Namespace) -> int:
    measurement = Measurement(grid)
    outputs = Outputs(
        planned_seconds=grid.seconds,
        warnings=quorum_table.warnings,
        rows=raw.loads,
        files=[(given.svg, draw), (given.report, quorum_table.render)],
    )
    return conclude(
        "quorum", measurement.run, show, given.output, so_far=measurement.results, outputs=outputs
    )


def _run_failures(grid: Grid, given: argparse.Namespace) -> int:
    load = attrs.evolve(grid.load, value_bytes=grid.value_sizes[0])
    measurement = FailureMeasurement(attrs.evolve(grid, load=load))
    outputs = Outputs(
        planned_seconds=measurement.seconds,
        warnings=decision.warnings,
        rows=raw.failures,
        files=[(given.report, decision_page.render)],
    )
    run, so_far = measurement.run, measurement.results
    return conclude("quorum", run, decision.show, given.output, exit_code, so_far, outputs)


def _check_failures(given: argparse.Namespace, grid: Grid) -> None:
    """Refuse the flags that do not fit `--failures`. Raises ValueError."""
    for what, is_given in {
        "--endpoints, since it has to kill members; use --hosts": given.endpoints,
        "--svg; use --report": given.svg,
        "--kill-leader, which it includes": given.kill_leader,
        "--no-fsync": given.no_fsync,
        "--workload, --reads or --watchers": grid.load.op != "put"
        or any(grid.reads)
        or given.watchers,
        "several --rates or --value-bytes": len(grid.rates) > 1 or len(grid.value_sizes) > 1,
    }.items():
        if is_given:
            raise ValueError(f"--failures cannot be combined with {what}")
    if max(grid.sizes) > MEMBERS_MAX:
        raise ValueError(f"--sizes: at most {MEMBERS_MAX} members with --failures")


def _hosts(given: argparse.Namespace) -> list[Host]:
    if given.hosts is None:
        if given.remote_raftkv or given.remote_etcd or given.remote_dir:
            raise ValueError("--remote-raftkv, --remote-etcd and --remote-dir need --hosts")
        return []
    if given.dir:
        raise ValueError("--dir is a directory on this machine: with --hosts, use --remote-dir")
    directory = given.remote_dir or PERSISTENT_TEMPORARY
    return parse_hosts(
        given.hosts, given.remote_raftkv or "raftkv", directory, given.remote_etcd or "etcd"
    )


def _sizes(given: argparse.Namespace, hosts: Sequence[Host]) -> list[int]:
    """Return the sizes on the command line, or else the default sizes that fit the hosts."""
    if given.has_fixed_sizes:
        return list(dict.fromkeys(numbers(given.sizes)))
    sizes = [3, 5, 7] if given.failures else numbers(given.sizes)
    return [size for size in sizes if size <= len(hosts)] or sizes


def _grid(given: argparse.Namespace) -> Grid:
    """The cells that the command line asks for. Raises ValueError."""
    kubernetes = given.workload == "kubernetes"
    load = argparse.Namespace(**(KUBERNETES if kubernetes else PLAIN))
    vars(load).update(
        (name, value) for name in PLAIN if (value := getattr(given, name)) is not None
    )
    reads = numbers(load.reads.replace("%", ""), 0)
    value_sizes = numbers(str(load.value_bytes))
    if max(reads) > 100 or max(value_sizes) > VALUE_BYTES_MAX or not 0 <= load.watchers <= 500:
        raise ValueError("at most 100 for --reads, 1048576 for --value-bytes, 500 for --watchers")
    if given.target == "all" and given.protocol == "raftkv":
        raise ValueError("--target all needs --protocol etcd: native clients always use the leader")
    speaks_grpc = given.compare or given.protocol == "etcd" or given.target == "all"
    speaks_grpc = speaks_grpc or (given.endpoints and given.protocol == "auto")
    if speaks_grpc and max(value_sizes) > GRPC_VALUE_BYTES_MAX:
        raise ValueError(f"--value-bytes: at most {GRPC_VALUE_BYTES_MAX} with etcd's protocol")
    if not 0 < given.connections <= 500 and given.rates:
        raise ValueError("--rates takes 1 to 500 --connections")
    hosts = _hosts(given)
    return Grid(
        _sizes(given, hosts),
        numbers(given.clients),
        LoadOptions(
            op="kubernetes" if kubernetes else "put",
            seconds=given.seconds,
            connections=given.connections,
            kill_leader=given.kill_leader,
            watchers=load.watchers,
            everywhere=given.target == "all",
        ),
        stores=("raftkv", given.compare) if given.compare else ("raftkv",),
        rounds=given.rounds,
        directory=given.dir,
        fsync=not given.no_fsync,
        wires=parse_latency(given.latency),
        rates=AUTO_RATES if given.rates == "auto" else numbers(given.rates) if given.rates else (),
        reads=[percent / 100 for percent in reads],
        value_sizes=value_sizes,
        placements=_placements(given),
        leader_site=given.leader,
        client_site=given.client_site,
        remote=_remote(given),
        extra_seconds=_extra_seconds(given),
        hosts=hosts,
        protocol=given.protocol,
        election_seconds=given.election_timeout or 1.0,
    )


def _placements(given: argparse.Namespace) -> list[Placement]:
    """Place the members of each `--sites`. Raises ValueError."""
    if not given.sites:
        if given.leader or given.learners or given.slow_disk or given.client_site:
            raise ValueError("--leader, --learners, --slow-disk and --client-site need --sites")
        return []
    counted = [sum(n or 1 for n in sites.values()) for sites in given.sites if any(sites.values())]
    ignores_sizes = given.has_fixed_sizes and len(counted) == len(given.sites)
    if ignores_sizes and set(numbers(given.sizes)) != set(counted):
        raise ValueError(
            "--sizes differs from the numbers in --sites: leave out --sizes, or list the sites "
            "without numbers"
        )
    voters = []
    for sites in given.sites:
        if given.has_fixed_sizes and not any(sites.values()):
            voters += [spread(size, list(sites), given) for size in numbers(given.sizes)]
        else:
            voters.append({site: count or 1 for site, count in sites.items()})
    found = placements_of(given, voters, [given.client_site] if given.client_site else [])
    return list({str(placement): placement for placement in found}.values())


def _extra_seconds(given: argparse.Namespace) -> float:
    if given.extra_time is not None:
        return float(given.extra_time)
    return 0.0 if given.has_fixed_rounds else EXTRA_SECONDS


def _remote(given: argparse.Namespace) -> Remote | None:
    """The running cluster that `--endpoints` names; None without it. Raises ValueError."""
    files = (given.tls_ca, given.tls_cert, given.tls_key)
    if given.endpoints is None and (given.user or given.password):
        raise ValueError("--user and --password need --endpoints")
    if given.endpoints and given.election_timeout:
        raise ValueError("--election-timeout cannot change the members behind --endpoints")
    if given.endpoints is None and not any(files):
        return None
    if (
        given.endpoints is None
        or any(files) != all(files)
        or ("https:" in given.endpoints and not all(files))
    ):
        raise ValueError("TLS needs --endpoints, --tls-ca, --tls-cert and --tls-key together")
    tls = TlsFiles(*files) if all(files) else None
    try:
        if tls is not None:
            tls.load("raftkv")
    except OSError as error:
        raise ValueError(
            f"cannot load the TLS files {', '.join(files)}: {error.strerror}"
        ) from None
    protocol = "etcd" if given.target == "all" else given.protocol
    endpoints = endpoints_of(given.endpoints)
    targets_leader = given.target == "leader"
    return Remote(endpoints, protocol, tls, *credentials_of(given), targets_leader)
