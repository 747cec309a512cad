"""The pytest plugin that provides real clusters. Installing k8slite activates it.

    def test_my_operator(k8slite):
        k8slite.apply("crd.yaml")
        k8slite.run_operator("kopf run operator.py -A")

`k8slite` is a new cluster for each test; `k8slite_cluster` is one of real processes for all tests
of a run. Tests that use neither import and start nothing.
"""

from __future__ import annotations

import contextlib
import shlex
import sys
from collections.abc import Generator, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import pytest

if TYPE_CHECKING:
    from k8slite.lab.worlds.light.cluster import Spare
    from k8slite.lab.worlds.processes.fixture import ProcessCluster, ServedCluster

SMALLEST: Final = {"control_planes": 1, "nodes": 1, "runtime": "fake"}
"""What `k8slite` has where a test's options ask for real processes and are silent otherwise."""
_SPARE: Final[pytest.StashKey[Spare]] = pytest.StashKey()


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("k8slite", "the fixtures k8slite and k8slite_cluster").addoption
    up = "flags of `k8slite up` for both fixtures, such as '--nodes 3 --runtime oci'"
    add("--k8slite-up", default="", metavar="FLAGS", help=up)
    parser.addini("k8slite_up", up)
    add("--k8slite-keep", action="store_true", help="keep the clusters of failed tests running")
    shared = "of k8slite_cluster (default: %(default)s)"
    add("--k8slite-control-planes", type=int, default=1, metavar="N", help=shared)
    add("--k8slite-nodes", type=int, default=1, metavar="N", help=shared)
    add(
        "--k8slite-runtime",
        choices=("auto", "oci", "cri", "process", "fake", "none"),
        default="auto",
        help="what runs the pods of k8slite_cluster (default: oci if possible, else none)",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "k8slite(**options): options of `k8slite up` for the fixture k8slite"
    )
    config.pluginmanager.import_plugin("k8slite.testing.verdicts")


@pytest.fixture(scope="session")
def k8slite_options(pytestconfig: pytest.Config) -> dict[str, Any]:
    """The options of `k8slite up` for the fixture `k8slite`, such as {"nodes": 3}."""
    return _given_options(pytestconfig)


@pytest.fixture
def k8slite(
    request: pytest.FixtureRequest, k8slite_options: dict[str, Any]
) -> Iterator[ServedCluster]:
    """Start a new cluster for this test, and point KUBECONFIG at it until the test ends.

    It is a LightCluster, unless the options ask for several control planes, real pods or a store.
    """
    _need_linux()
    from k8slite.cluster.settings.cluster_kind import overridden

    options = dict(k8slite_options)
    for marker in reversed([*request.node.iter_markers("k8slite")]):
        if marker.args:
            pytest.fail("the marker k8slite takes keywords, such as nodes=3", pytrace=False)
        options = overridden(options, marker.kwargs)
    with contextlib.ExitStack() as stack:
        with _explained():
            cluster = stack.enter_context(_open(request.config, options))
        stack.enter_context(pytest.MonkeyPatch.context()).setenv(
            "KUBECONFIG", str(cluster.kubeconfig)
        )
        yield cluster


def _open(
    config: pytest.Config, options: dict[str, Any]
) -> contextlib.AbstractContextManager[ServedCluster]:
    from k8slite.cluster.options.reading import is_upstream, with_config
    from k8slite.lab.worlds.light.cluster import Spare, is_light
    from k8slite.lab.worlds.processes.fixture import open_processes

    if not is_light(options := with_config(options)):
        runtime = {"runtime": "auto"} if is_upstream(options) else {}  # it needs containers
        return open_processes(**{**SMALLEST, **runtime, **options})
    if _SPARE not in config.stash:
        config.stash[_SPARE] = Spare()
        config.add_cleanup(config.stash[_SPARE].close)
    return config.stash[_SPARE].open(options)


@pytest.fixture(scope="session")
def k8slite_config(pytestconfig: pytest.Config) -> dict[str, Any]:
    """The arguments for `k8slite.testing.open_processes`, for the fixture `k8slite_cluster`."""
    return {
        "control_planes": pytestconfig.getoption("--k8slite-control-planes"),
        "nodes": pytestconfig.getoption("--k8slite-nodes"),
        "runtime": pytestconfig.getoption("--k8slite-runtime"),
        **_given_options(pytestconfig),
    }


@pytest.fixture(scope="session")
def k8slite_cluster(k8slite_config: dict[str, Any]) -> Iterator[ProcessCluster]:
    """A cluster of real processes, shared by all tests of the run (with xdist: one per worker).

    Objects stay from test to test. The faults and operators of a test end with it.
    """
    _need_linux()
    from k8slite.lab.worlds.processes.fixture import open_processes

    with open_processes(**k8slite_config) as cluster:
        yield cluster


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Register a cleanup so that the test leaves nothing running in the shared cluster."""
    for cluster in _clusters_of(item):
        if cluster is getattr(item, "funcargs", {}).get("k8slite_cluster"):
            tidy = partial(_tidy, cluster, len(cluster.operators), _has_faults(cluster))
            item.addfinalizer(tidy)


def _has_faults(cluster: ServedCluster) -> bool:
    from k8slite.cluster.control_socket.control import NotRunning

    try:
        status = cluster.status()
    except NotRunning:
        return False
    states = {row["state"] for row in status["components"].values()}
    return bool(status["faults"]) or states != {"running"}


def _tidy(cluster: ServedCluster, operators: int, had_faults: bool) -> None:
    """Stop the operators and heal the faults that a test has left behind.

    Any that predate the test belong to a fixture, and are kept.
    """
    while len(cluster.operators) > operators:
        cluster.operators.pop().close()
    if not had_faults and cluster.layout.is_running() and not cluster.is_kept:
        cluster.heal()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach cluster diagnostics to the report of a failed test."""
    report = yield
    if report.passed and report.when == "call":
        _note_blocked_egress(item, report)
    if not report.failed or report.when == "teardown":
        return report
    for cluster in _clusters_of(item):
        parts = cluster.diagnose()
        if item.config.getoption("--k8slite-keep"):
            cluster.keep()
            parts["the cluster is kept"] = (
                f"export KUBECONFIG={shlex.quote(str(cluster.kubeconfig))}\n"
                f"k8slite down --name {cluster.name}    # deletes it"
            )
        else:
            parts["hint"] = "With --k8slite-keep, the cluster of a failed test keeps running."
        # Unlike sections of the report, these are also in JUnit's XML.
        add_section = getattr(report.longrepr, "addsection", None)
        for title, text in parts.items():
            if add_section is None:
                report.sections.append((f"k8slite: {title}", text))
            else:
                add_section(f"k8slite: {title}", text)
    return report


def _note_blocked_egress(item: pytest.Item, report: pytest.TestReport) -> None:
    """List in the summary what the clusters have blocked during a test that has passed."""
    for cluster in _clusters_of(item):
        from k8slite.lab.journal.egress_records import describe_blocked
        from k8slite.testing.verdicts import PROPERTY

        is_shared = cluster is getattr(item, "funcargs", {}).get("k8slite_cluster")
        since = report.start if is_shared else 0.0
        if blocked := [each for each in cluster.blocked_egress() if each.times[-1] >= since]:
            for properties in (item.user_properties, report.user_properties):
                properties.append((PROPERTY, describe_blocked(blocked)))


def _clusters_of(item: pytest.Item) -> list[ServedCluster]:
    """Find the clusters among a test's fixture values, including user-defined fixtures."""
    module = sys.modules.get("k8slite.lab.worlds.processes.fixture")
    if module is None:
        return []
    values = {id(value): value for value in getattr(item, "funcargs", {}).values()}
    return [value for value in values.values() if isinstance(value, module.ServedCluster)]


def _given_options(config: pytest.Config) -> dict[str, Any]:
    """Read the `k8slite up` flags from pytest's config file and command line."""
    flags = f"{config.getini('k8slite_up')} {config.getoption('--k8slite-up')}".strip()
    if not flags:
        return {}
    from k8slite.cluster.options.reading import parse_flags, with_config
    from k8slite.cluster.settings.cluster_kind import KIND_OPTIONS, ONLY_REALISTIC, overridden

    try:
        options = vars(parse_flags(shlex.split(flags)))
        of_run = vars(parse_flags(shlex.split(config.getoption("--k8slite-up"))))
        stated = (name for name in (*KIND_OPTIONS, *ONLY_REALISTIC) if of_run[name] is not None)
        kind = {name: of_run[name] for name in stated}  # it replaces the config file's kind
        return with_config(overridden(options, kind))
    except ValueError as error:
        message = f"--k8slite-up {flags!r}: {error}; see `k8slite up --help-all`"
    pytest.fail(message, pytrace=False)


@contextlib.contextmanager
def _explained() -> Iterator[None]:
    """Report why a cluster cannot start, without a traceback through k8slite."""
    from k8slite.cluster.launcher.start import CannotStart
    from k8slite.cluster.settings.spec import InvalidSpec

    try:
        yield
    except (CannotStart, InvalidSpec) as error:
        raise pytest.fail.Exception(f"k8slite: {error}", pytrace=False) from None


def _need_linux() -> None:
    if (system := sys.platform) != "linux":
        pytest.skip(f"k8slite is Linux only, and this is {system}")
