"""The former name of `k8slite.bench` and its modules."""

from raftkv.base.aliases import forward, install

_MODULES = (
    "api", "api_load", "api_watchers", "clusters", "connections", "controllers", "hollow", "nodes",
    "proxy", "rounds", "scheduler", "servers", "startup",
)  # fmt: skip

install({f"{__name__}.{name}": f"k8slite.bench.{name}" for name in _MODULES}, {})
forward(__name__, "k8slite.bench")
