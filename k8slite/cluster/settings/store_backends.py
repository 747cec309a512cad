"""The stores that `k8slite up --store NAME` can select: the built-in ones, and plugins.

Each store has one `StoreBackend`. Other code reads its traits instead of comparing names. A package
adds a store with an entry point of the group `k8slite.stores`:

    [project.entry-points."k8slite.stores"]
    sqlite = "sqlite_store:SQLITE"

Every command imports this module, so entry points are only searched for names that are not built
in, and a store's client is only imported when the store is opened.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn

import attrs

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

    from k8slite.apiserver.config import EtcdConfig, StoreConfig
    from k8slite.apiserver.store.base import Store
    from raftkv.base.host import Host

GROUP: Final = "k8slite.stores"
DEFAULT_STORE: Final = "raftkv"


@attrs.frozen(kw_only=True)
class StoreSettings:
    """What a backend needs to open the store of one cluster."""

    directory: Path
    """A directory for the store's files. It exists, and `k8slite down` deletes it."""
    argument: str = ""
    """The text after the equals sign in `--store NAME=ARGUMENT`."""
    host: Host
    """The process's network, disk and clock."""
    connection: StoreConfig | EtcdConfig | None = None
    """The addresses and certificates of raftkv or etcd. Plugins do not need it."""


@attrs.frozen(kw_only=True)
class StoreBackend:
    """Describes a store: how to open it, and what a cluster can do with it."""

    open: Callable[[StoreSettings], AbstractAsyncContextManager[Store]]
    """Opens the store. Each API server calls it once, when it starts."""
    argument: str = ""
    """What `--store NAME=...` requires, such as "URL". If it is empty, there is no argument."""
    is_durable: bool = True
    """Whether objects survive a restart of the API server."""
    is_shared: bool = False
    """Whether several processes can open the store at once, and see each other's commits.

    Otherwise a cluster has only one control plane, and `k8slite backup` cannot read it.
    """
    is_external: bool = False
    """Whether objects are kept outside the cluster's directory, so that `down` leaves them."""
    has_members: bool = False
    """Whether each control plane runs a raftkv member. A plugin cannot set this."""
    has_etcd_options: bool = False
    """Whether the `--etcd-*` options apply. A plugin cannot set this."""


def _open_memory(settings: StoreSettings) -> AbstractAsyncContextManager[Store]:
    from k8slite.apiserver.store.memory import MemoryStore

    return nullcontext(MemoryStore())


def _connect(settings: StoreSettings) -> AbstractAsyncContextManager[Store]:
    from k8slite.apiserver.store.open import open_store

    assert settings.connection is not None
    return open_store(settings.connection, settings.host)


BUILT_IN: Final = {
    "raftkv": StoreBackend(open=_connect, is_shared=True, has_members=True),
    "memory": StoreBackend(open=_open_memory, is_durable=False),
    "etcd": StoreBackend(
        open=_connect,
        argument="https://HOST:2379[,...]",
        is_shared=True,
        is_external=True,
        has_etcd_options=True,
    ),
}


@attrs.frozen
class FoundStore:
    """The result of looking up a store by its name."""

    backend: StoreBackend
    package: str = ""
    """The package that provides a plugin."""
    problem: str = ""
    """Why the store cannot be opened, for the user. `backend` is then a placeholder."""


def _unusable(problem: str, package: str = "") -> FoundStore:
    """Return a placeholder that fits any cluster, so that `status`, `stop` and `down` work."""

    def refuse(settings: StoreSettings) -> NoReturn:
        raise ValueError(problem)

    return FoundStore(StoreBackend(open=refuse, is_shared=True), package, problem)


def _entry_points() -> list[EntryPoint]:
    from importlib.metadata import entry_points

    return list(entry_points(group=GROUP))


def store_names() -> list[str]:
    """List the built-in stores and the installed plugins, without importing the plugins."""
    return [*BUILT_IN, *sorted({point.name for point in _entry_points()} - set(BUILT_IN))]


@functools.cache
def find_store(name: str) -> FoundStore:
    """Look up a store. An unknown or broken one is reported in the result's `problem`."""
    if name in BUILT_IN:
        return FoundStore(BUILT_IN[name])
    points = [point for point in _entry_points() if point.name == name]
    if not points:
        return _unusable(
            f"the store {name!r} is not installed (available: {', '.join(store_names())}). "
            "Install a store plugin in the same Python environment as k8slite"
        )
    packages = sorted(point.dist.name if point.dist else point.module for point in points)
    if len({point.value for point in points}) > 1:
        return _unusable(
            f"the store {name!r} is provided by {' and '.join(packages)}: uninstall all but one"
        )
    return _load(points[0], packages[0])


def _load(point: EntryPoint, package: str) -> FoundStore:
    try:
        backend = point.load()
    except (Exception, SystemExit) as error:
        flaw = f"cannot be imported ({type(error).__name__}: {error})"
    else:
        flaw = _flaw_of(backend)
    if not flaw:
        return FoundStore(backend, package)
    return _unusable(
        f"the store {point.name!r} is broken: {point.value} {flaw}. Fix or reinstall {package}",
        package,
    )


def _flaw_of(backend: object) -> str:
    if not isinstance(backend, StoreBackend):
        return "is not an instance of k8slite.stores.StoreBackend"
    is_bare = inspect.iscoroutinefunction(backend.open) or inspect.isasyncgenfunction(backend.open)
    if is_bare or not callable(backend.open):
        return "needs an `open` that returns an async context manager (see @asynccontextmanager)"
    if backend.has_members or backend.has_etcd_options:
        return "sets has_members or has_etcd_options, which only built-in stores support"
    return ""


def why_no_store(text: str) -> str:
    """Explain what is wrong with the value of `--store NAME[=ARGUMENT]`, or return ""."""
    name, equals, argument = text.partition("=")
    found = find_store(name)
    if found.problem:
        return found.problem
    if found.backend.argument and not argument:
        return f"the store {name!r} needs an argument: --store {name}={found.backend.argument}"
    if equals and not found.backend.argument:
        return f"the store {name!r} takes no argument: --store {name}"
    return ""
