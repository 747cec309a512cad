"""Writes per second and their latency by quorum size: real members and real disks.

Every figure has its spread over the rounds, and a difference that could be chance is called noise.
Members on one machine share its cores, which overstates the cost of a larger quorum. The leader's
processor time and bytes for each request do not depend on that. The last lines say what each size
survives, and what it costs against the size before.

examples:
  raftkv bench --sizes 3,5 --clients 64 --compare etcd --svg quorum.svg
  raftkv bench --sizes 3,5 --rates auto              latency against offered load, up to saturation
  raftkv bench --sizes 3 --clients 64 --reads 0,90 --value-bytes 256,4096
  raftkv bench --sites washington=2,london=2,frankfurt=1 --leader london --rates 500
  raftkv bench --endpoints a:2379,b:2379,c:2379      a running cluster of raftkv or etcd
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any, Final

import trio

from raftkv.base.cli.credentials import add_credentials, credentials_of
from raftkv.base.cli.parser import UsageError, check_writable, seconds
from raftkv.base.own_files import ForeignFile, check_replaceable, head_of
from raftkv.bench.cells import LoadOptions
from raftkv.bench.command import add_output, conclude, numbers, table
from raftkv.bench.processes import BenchFailed, TlsFiles
from raftkv.bench.report.quorum_plot import conditions, draw
from raftkv.bench.report.sizes import conclusion
from raftkv.bench.report.spread import with_spread
from raftkv.bench.scenarios.grid import Grid, Measurement, Remote, measure
from raftkv.bench.sites.flags import add_placement_flags, counts, placements_of
from raftkv.bench.sites.round_trips import site_name
from raftkv.bench.stores.etcd import find_etcd
from raftkv.bench.stores.links import PRESETS, parse_latency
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
    "GAP MS": "gap_ms",
    "LOST": "lost",
    "RATIO": "ratio",
    "VS OTHER STORE": "versus_store",
    "VS PREVIOUS": "versus_previous",
}


class _Rounds(argparse.Action):
    """Stores a number of rounds, and notes that the user has chosen it."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: Any,
        option_string: str | None = None,
    ) -> None:
        namespace.rounds, namespace.has_fixed_rounds = values, True


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument_group("members").add_argument
    add(
        "--sizes", default="1,3,5,7,9", metavar="N,...", help="cluster sizes (default: %(default)s)"
    )
    add("--compare", choices=("etcd",), default=None, help="alternate with this store")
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
    _add_load(parser.add_argument_group("load"))
    sites = parser.add_argument_group("sites, in place of --sizes (see `raftkv plan --help`)")
    sites.add_argument(
        "--sites",
        type=counts,
        action="append",
        metavar="SITE=N,...",
        help="a placement of voters; may be repeated",
    )
    sites.add_argument(
        "--client-site", type=site_name, default="", metavar="SITE", help="default: the leader's"
    )
    add_placement_flags(sites)
    remote = parser.add_argument_group("a running cluster, in place of --sizes")
    add = remote.add_argument
    add(
        "--endpoints",
        metavar="HOST:PORT,...",
        help="all its members; the keys get a prefix of their own, and are removed",
    )
    add(
        "--protocol",
        choices=("auto", "raftkv", "etcd"),
        default="auto",
        help="default: raftkv's if they speak it",
    )
    for part, words in (
        ("ca", "trusted CA certificate"),
        ("cert", "client certificate"),
        ("key", "its key"),
    ):
        add(f"--tls-{part}", metavar="FILE", help=f"{words} (PEM)")
    add_credentials(remote)
    add = parser.add_argument
    add("--svg", default=None, metavar="FILE", help="write a chart of the results to this file")
    add(
        "--rounds",
        type=int,
        action=_Rounds,
        default=3,
        metavar="N",
        help="measure each cell N times (default: 3)",
    )
    parser.set_defaults(has_fixed_rounds=False)
    add(
        "--extra-time",
        type=lambda text: 0.0 if text in ("0", "0s") else seconds(text),
        metavar="TIME",
        help="for further rounds of undecided comparisons (default: 90s; 0 with --rounds)",
    )
    add_output(parser)


def _add_load(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    add(
        "--clients",
        default="1,16,64,256",
        metavar="N,...",
        help="requests in flight (default: %(default)s)",
    )
    add(
        "--rates",
        "--rate",
        metavar="N,...|auto",
        help="in place of --clients: a rate on a schedule, timed from when they are due",
    )
    add(
        "--seconds",
        type=seconds,
        default=2.0,
        metavar="TIME",
        help="measured time per cell and round (default: 2s)",
    )
    add("--connections", type=int, default=8, help="connections of the load (default: 8)")
    add("--value-bytes", metavar="N,...", help="sizes of values (default: 256)")
    add("--reads", metavar="PERCENT,...", help="shares of linearizable reads (default: 0)")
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
    try:
        check_writable(arguments.svg, arguments.dir)
        if arguments.svg:
            check_replaceable(Path(arguments.svg), "a chart of raftkv", _is_chart)
        measurement = Measurement(_grid(arguments))
        if arguments.compare:
            find_etcd()
    except (ValueError, UsageError, ForeignFile, BenchFailed) as error:
        sys.stderr.write(f"bench quorum: {error}\n")
        return 1 if isinstance(error, BenchFailed) else 2
    code = conclude("quorum", measurement.run, show, arguments.output, so_far=measurement.results)
    if arguments.svg is not None and measurement.results()["results"]:
        try:
            Path(arguments.svg).write_text(draw(measurement.results()), "utf-8")
        except OSError as error:
            sys.stderr.write(f"bench quorum: {arguments.svg}: {error.strerror}\n")
            return 1
    return code


def _grid(given: argparse.Namespace) -> Grid:
    """The cells that the command line asks for. Raises ValueError."""
    kubernetes = given.workload == "kubernetes"
    load = argparse.Namespace(**(KUBERNETES if kubernetes else PLAIN))
    vars(load).update(
        (name, value) for name in PLAIN if (value := getattr(given, name)) is not None
    )
    reads, value_sizes = numbers(load.reads.replace("%", ""), 0), numbers(str(load.value_bytes))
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
    return Grid(
        numbers(given.sizes),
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
        raise ValueError(f"no TLS with {', '.join(files)}: {error.strerror}") from None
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
    notes = ["± is the furthest of the rounds"]
    if len(rows[0]["per_second_by_round"]) < 2:
        notes = ["one round, so the spread is unknown"]
    if "versus_previous" in columns.values() or "versus_store" in columns.values():
        notes.append(f"VS compares {'the median latency' if rows[0]['rate'] else 'the rate'}")
    head = f"# {conditions(results)}\n# {'; '.join(notes)}\n"
    return head + table(columns, rows) + conclusion(results.get("sizes", ()))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.quorum", description=__doc__)
    add_arguments(parser)
    return run(parser.parse_args())


if __name__ == "__main__":
    sys.exit(main())
