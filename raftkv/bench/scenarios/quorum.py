"""Measure write throughput and latency for each cluster size, with real processes and disks.

To choose between 3, 5 and 7 members, add --failures. It also kills, freezes and slows down members,
and ends with a decision table after about six minutes.

examples:
  raftkv bench --sizes 3,5,7 --failures --report quorum.html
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
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from raftkv.base.cli.credentials import add_credentials, credentials_of
from raftkv.base.cli.parser import UsageError, check_writable, seconds
from raftkv.base.own_files import ForeignFile, check_replaceable, head_of
from raftkv.base.page import is_page
from raftkv.bench.cells import LoadOptions
from raftkv.bench.command import add_output, conclude, election_timeout, machine, numbers, table
from raftkv.bench.disk import PERSISTENT_TEMPORARY
from raftkv.bench.hosts.ssh import Host, parse_hosts
from raftkv.bench.processes import BenchFailed, TlsFiles
from raftkv.bench.report import caveats, decision, decision_page
from raftkv.bench.report.quorum_plot import conditions, draw
from raftkv.bench.report.sizes import conclusion, count
from raftkv.bench.report.spread import with_spread
from raftkv.bench.scenarios.failures import FailureMeasurement, Settings
from raftkv.bench.scenarios.grid import Grid, Measurement, Remote, measure
from raftkv.bench.scenarios.outages import exit_code
from raftkv.bench.sites.flags import MEMBERS_MAX, add_placement_flags, counts, placements_of
from raftkv.bench.sites.round_trips import site_name
from raftkv.bench.stores.etcd import find_etcd
from raftkv.bench.stores.links import NO_WIRES, PRESETS, parse_latency
from raftkv.bench.stores.remote import endpoints_of

__all__ = ["Grid", "add_arguments", "measure", "run", "run_quorum"]

AUTO_RATES: Final = [500 * 2**step for step in range(10)]
EXTRA_SECONDS: Final = 90.0
VALUE_BYTES_MAX: Final = 1024 * 1024
GRPC_VALUE_BYTES_MAX: Final = 60_000
"""Our gRPC load sends a request only if it fits into the first flow control window."""
KUBERNETES: Final = {"reads": "20", "value_bytes": "2048", "watchers": 3}
PLAIN: Final = {"reads": "0", "value_bytes": "256", "watchers": 0}
COLUMNS: Final = {
    "STORE": "store",
    "PLACEMENT": "placement",
    "MEMBERS": "members",
    "CLIENTS": "clients",
    "OFFERED/S": "rate",
    "READS %": "reads_percent",
    "BYTES": "value_bytes",
    "PUT/S": "per_second",
    "P50 MS": "p50_ms",
    "P90 MS": "p90_ms",
    "P99 MS": "p99_ms",
    "P99.9 MS": "p999_ms",
    "CPU US/PUT": "cpu_us",
    "LEADER US": "leader_cpu_us",
    "LEADER BYTES": "leader_bytes",
    "MEMORY MB": "memory_mb",
    "ELECTIONS": "elections",
    "GAP MS": "gap_ms",
    "LOST": "lost",
    "RATIO": "ratio",
    "VS OTHER STORE": "versus_store",
    "VS PREVIOUS": "versus_previous",
}


class _Explicit(argparse.Action):
    """Stores a value, and sets `has_fixed_NAME` to tell it from a default that can adapt."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: Any,
        option_string: str | None = None,
    ) -> None:
        vars(namespace).update({self.dest: values, f"has_fixed_{self.dest}": True})


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("members").add_argument
    add(
        "--sizes",
        default="1,3,5,7,9",
        action=_Explicit,
        metavar="N,...",
        help="cluster sizes (default: %(default)s; with --failures 3,5,7)",
    )
    add(
        "--compare",
        choices=("etcd",),
        default=None,
        help="compare with this store, in alternating runs",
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
    _add_failures(parser.add_argument_group("decision table"))
    _add_hosts(parser.add_argument_group("members on other machines"))
    _add_load(parser.add_argument_group("load"))
    sites = parser.add_argument_group("sites, instead of --sizes (see `raftkv plan --help`)")
    sites.add_argument(
        "--sites",
        type=counts,
        action="append",
        metavar="SITE=N,...",
        help="a placement of voters; may be repeated",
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
    add(
        "--protocol",
        choices=("auto", "raftkv", "etcd"),
        default="auto",
        help="client protocol (default: raftkv's if the endpoints support it)",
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
    add(
        "--rounds",
        type=int,
        action=_Explicit,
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
    add_output(parser)


def _add_failures(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add(
        "--failures",
        action="store_true",
        help="also measure with failed and slow members, and compare the sizes in one table",
    )
    add("--report", metavar="FILE", help="also write a self-contained HTML page with charts")
    add(
        "--election-timeout",
        type=election_timeout,
        metavar="TIME",
        help="election timeout of all stores, with a tenth of it as heartbeat (default: 1s)",
    )


def _add_hosts(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add(
        "--hosts",
        metavar="HOST[=IP[/LISTEN_IP]],...",
        help="start one member on each host, through ssh; behind NAT, IP is the public address",
    )
    add("--remote-raftkv", metavar="PATH", help="path of raftkv on the hosts, if not in their PATH")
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


def _is_chart(path: Path) -> bool:
    head = head_of(path)
    return head.startswith(b"<svg ") and b'</style>\n<rect class="paper" width=' in head


def run(arguments: argparse.Namespace) -> int:
    """Run the command. Returns the exit code."""
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    parser.parse_args([], arguments)  # A caller's own namespace may lack the newer flags.
    try:
        for file, what, is_ours in (
            (arguments.svg, "a chart of raftkv", _is_chart),
            (arguments.report, "a report", is_page),
        ):
            check_writable(file, arguments.dir)
            if file:
                check_replaceable(Path(file), what, is_ours)
        grid = _grid(arguments)
        failures = _failure_settings(arguments, grid)
        if arguments.compare:
            find_etcd()
    except (ValueError, UsageError, ForeignFile, BenchFailed) as error:
        sys.stderr.write(f"bench quorum: {error}\n")
        return 1 if isinstance(error, BenchFailed) else 2
    if failures:
        return _run_failures(FailureMeasurement(failures), arguments)
    measurement = Measurement(grid)
    code = conclude("quorum", measurement.run, show, arguments.output, so_far=measurement.results)
    return _save(arguments.svg, draw, measurement.results()) or code


def _run_failures(measurement: FailureMeasurement, given: argparse.Namespace) -> int:
    results = measurement.results
    code = conclude("quorum", measurement.run, decision.show, given.output, exit_code, results)
    return _save(given.report, decision_page.render, results() | {"machine": machine()}) or code


def _save(
    file: str | None, render: Callable[[dict[str, Any]], str], results: dict[str, Any]
) -> int:
    """Write the results to the file, if there are both. Returns an exit code."""
    try:
        if file is not None and results["results"]:
            Path(file).write_text(render(results), "utf-8")
    except OSError as error:
        sys.stderr.write(f"bench quorum: {file}: {error.strerror}\n")
        return 1
    return 0


def _failure_settings(given: argparse.Namespace, grid: Grid) -> Settings | None:
    """Return the settings for `--failures`, or None without that flag. Raises ValueError."""
    if not given.failures:
        if given.report or given.election_timeout:
            raise ValueError("--report and --election-timeout need --failures")
        return None
    for what, is_given in {
        "--sites or --latency; `raftkv plan` compares placements": given.sites
        or grid.wires != NO_WIRES,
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
    settings = Settings(
        sizes=grid.sizes,
        stores=grid.stores,
        rounds=grid.rounds,
        load=attrs.evolve(grid.load, value_bytes=grid.value_sizes[0]),
        clients=max(grid.clients),
        election_seconds=given.election_timeout or 1.0,
        directory=grid.directory,
        hosts=grid.hosts,
        extra_seconds=grid.extra_seconds,
    )
    return attrs.evolve(settings, rate=grid.rates[0]) if grid.rates else settings


def _hosts(given: argparse.Namespace) -> list[Host]:
    if given.hosts is None:
        if given.remote_raftkv or given.remote_dir:
            raise ValueError("--remote-raftkv and --remote-dir need --hosts")
        return []
    if given.dir:
        raise ValueError("--dir is a directory on this machine: with --hosts, use --remote-dir")
    directory = given.remote_dir or PERSISTENT_TEMPORARY
    return parse_hosts(given.hosts, given.remote_raftkv or "raftkv", directory)


def _sizes(given: argparse.Namespace, hosts: Sequence[Host]) -> list[int]:
    """Return the sizes on the command line, or else the default sizes that fit the hosts."""
    if given.has_fixed_sizes:
        return numbers(given.sizes)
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
    speaks_grpc = given.compare or (given.endpoints and given.protocol != "raftkv")
    if speaks_grpc and max(value_sizes) > GRPC_VALUE_BYTES_MAX:
        raise ValueError(f"--value-bytes: at most {GRPC_VALUE_BYTES_MAX} with etcd's protocol")
    if not 0 < given.connections <= 500 and given.rates:
        raise ValueError("--rates takes 1 to 500 --connections")
    voters = [{site: count or 1 for site, count in each.items()} for each in given.sites or ()]
    if not voters and (given.leader or given.learners or given.slow_disk or given.client_site):
        raise ValueError("--leader, --learners, --slow-disk and --client-site need --sites")
    clients = [given.client_site] if given.client_site else []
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
        ),
        stores=("raftkv", given.compare) if given.compare else ("raftkv",),
        rounds=given.rounds,
        directory=given.dir,
        fsync=not given.no_fsync,
        wires=parse_latency(given.latency),
        rates=AUTO_RATES if given.rates == "auto" else numbers(given.rates) if given.rates else (),
        reads=[percent / 100 for percent in reads],
        value_sizes=value_sizes,
        placements=placements_of(given, voters, clients) if voters else (),
        leader_site=given.leader,
        client_site=given.client_site,
        remote=_remote(given),
        extra_seconds=_extra_seconds(given),
        hosts=hosts,
    )


def _extra_seconds(given: argparse.Namespace) -> float:
    if given.extra_time is not None:
        return float(given.extra_time)
    return 0.0 if given.has_fixed_rounds else EXTRA_SECONDS


def _remote(given: argparse.Namespace) -> Remote | None:
    """The running cluster that `--endpoints` names; None without it. Raises ValueError."""
    files = (given.tls_ca, given.tls_cert, given.tls_key)
    if given.endpoints is None and (given.user or given.password):
        raise ValueError("--user and --password need --endpoints")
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
    return Remote(endpoints_of(given.endpoints), given.protocol, tls, *credentials_of(given))


def run_quorum(grid: Grid) -> list[dict[str, Any]]:
    """Measure every cell. Returns the `figures` of each. Raises BenchFailed, OSError."""
    results: list[dict[str, Any]] = trio.run(measure, grid)["results"]
    return results


def show(results: dict[str, Any]) -> str:
    rows = [dict(row) for row in results["results"]]
    hidden = {"clients" if rows[0]["rate"] else "rate"}
    hidden |= {f for f in ("reads_percent", "value_bytes") if len({row[f] for row in rows}) == 1}
    hidden |= {"members", "cpu_us", "memory_mb"} if "endpoints" in results else set()
    for row in rows:
        for field in COLUMNS.values():
            if f"{field}_by_round" in row:
                row[field] = with_spread(row[field], row[f"{field}_by_round"])
    mixed = any(row["reads_percent"] for row in rows)
    columns = {
        heading.replace("PUT", "REQUEST") if mixed else heading: field
        for heading, field in COLUMNS.items()
        if field not in hidden and any(field in row for row in rows)
    }
    notes = ["± is the distance to the furthest round"]
    if len(rows[0]["per_second_by_round"]) < 2:
        notes = ["one round, so the spread is unknown"]
    if "versus_previous" in columns.values() or "versus_store" in columns.values():
        notes.append(f"VS compares {'the median latency' if rows[0]['rate'] else 'throughput'}")
    loads = {_name(row, columns): row for row in results["results"]}
    head = f"# {conditions(results)}\n# {'; '.join(notes)}\n"
    head += caveats.paragraph(" ".join(caveats.measured(results, loads)), "# ")
    warnings = caveats.warning_paragraphs(caveats.warnings(results, loads))
    body = "\n".join([head + table(columns, rows), *warnings])
    return body + conclusion(results.get("sizes", ()))


def _name(row: dict[str, Any], columns: dict[str, str]) -> str:
    """Name a row for a warning."""
    load = f"{row['rate']:,}/s" if row["rate"] else count(row["clients"], "client")
    for field, unit in (("reads_percent", "% reads"), ("value_bytes", " bytes")):
        load += f", {row[field]}{unit}" if field in columns.values() else ""
    cluster = row.get("placement") or count(row["members"], f"{row['store']} member")
    return f"{cluster} ({load})"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.quorum", description=__doc__)
    add_arguments(parser)
    return run(parser.parse_args())


if __name__ == "__main__":
    sys.exit(main())
