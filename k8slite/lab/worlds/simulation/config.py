"""The size and timings of a simulated cluster, and the names and addresses derived from them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

from attrs import field, frozen

from k8slite.client.client import ClientConfig
from k8slite.cluster.components import tuning
from k8slite.cluster.settings.cluster_kind import asks_fast, why_no_kind
from k8slite.cluster.settings.timings import REALISTIC, Timings, timings_of
from k8slite.controllers.context import KUBERNETES_TIMINGS, ControllerTimings
from k8slite.kubelet.config import KubeletTimings
from raftkv.base.host import Address

T = TypeVar("T")

API_PORT: Final = 6443
KUBELET_PORT: Final = 10250
STORE_PORT: Final = 2379
PEER_PORT: Final = 2380
ADMIN: Final = "admin"
USER_HOST: Final = "user"
BALANCER_HOST: Final = "balancer"
"""The host of the load balancer, and of everything else that a supervisor does."""
CLIENTS_HOST: Final = "clients"
"""The host of an experiment's load and observers."""
OUTSIDE: Final = (USER_HOST, BALANCER_HOST, CLIENTS_HOST)


@frozen(kw_only=True)
class ClusterConfig:
    """A simulated cluster's component counts and timings. It is realistic by default."""

    raft_members: int = 3
    apiservers: int = 2
    schedulers: int = 2
    controller_managers: int = 2
    nodes: int = 2
    zones: int = 1
    """Nodes and control planes are assigned to `local-a`, `local-b`, ... in turn."""
    raft_tick_seconds: float = 0.5
    """Five make an election timeout. Longer than raftkv's own: idle hours are simulated tick by
    tick."""
    controllers: ControllerTimings = KUBERNETES_TIMINGS
    kubelet: KubeletTimings = field(factory=KubeletTimings)
    timings: Timings | None = REALISTIC
    """`REALISTIC` or `FAST` of `cluster.settings.timings`: fail as a cluster of `k8slite up` does.
    This overrides the timings above. None keeps those and hides failovers, which is cheaper to
    simulate."""
    complete: bool = False
    """Whether it has the rest of what `k8slite up` makes: nodes have proxies, pods have a network
    and answer HTTP, each component prefers another API server, and members are named `raftkv-N`."""
    users: dict[str, tuple[str, ...]] = field(factory=dict)
    """Further users, each with its groups, for `open_client_as`."""
    node_capacity: dict[str, str] = field(
        factory=lambda: {"cpu": "4", "memory": "8Gi", "ephemeral-storage": "100Gi"}
    )

    @classmethod
    def like_up(
        cls,
        *,
        control_planes: int = 3,
        nodes: int = 2,
        zones: int = 1,
        fast: bool | None = None,
        realistic: bool | None = None,
    ) -> ClusterConfig:
        """The cluster that `k8slite up` makes with these flags. Raises ValueError."""
        kind = {"fast": fast, "realistic": realistic}
        if problem := why_no_kind(kind):
            raise ValueError(problem)
        return cls(
            raft_members=control_planes,
            apiservers=control_planes,
            schedulers=control_planes,
            controller_managers=control_planes,
            nodes=nodes,
            zones=zones,
            timings=timings_of(asks_fast(kind), control_planes),
            complete=True,
        )

    @property
    def is_fast(self) -> bool:
        """Whether the cluster hides failovers, as `up --fast` does."""
        return self.timings is None or self.timings.protections.store_failover

    def hosts_of(self, role: str) -> list[str]:
        """The names of the hosts with this role."""
        count = {
            "raft": self.raft_members,
            "apiserver": self.apiservers,
            "scheduler": self.schedulers,
            "controller-manager": self.controller_managers,
            "node": self.nodes,
        }[role]
        prefix = "raftkv" if role == "raft" and self.complete else role
        return [f"{prefix}-{number}" for number in range(1, count + 1)]

    def zone_of(self, number: int) -> str:
        """The zone of the node or control plane with this number."""
        return f"local-{chr(ord('a') + (number - 1) % self.zones)}"

    def tuned(self, tune: Callable[[T, Timings], T], config: T) -> T:
        """A component's configuration with the table of timings, if there is one."""
        return config if self.timings is None else tune(config, self.timings)

    @property
    def store_endpoints(self) -> tuple[Address, ...]:
        """The client addresses of the store's members."""
        return tuple(Address(name, STORE_PORT) for name in self.hosts_of("raft"))

    def client(self, user: str, number: int = 1) -> ClientConfig:
        """Build the API client configuration for a user, or for the component with this number."""
        endpoints = tuple(Address(name, API_PORT) for name in self.hosts_of("apiserver"))
        turn = (number - 1) % len(endpoints) if self.complete or not self.is_fast else 0
        config = ClientConfig(
            endpoints=endpoints[turn:] + endpoints[:turn], token=f"token-{user}", user_agent=user
        )
        return self.tuned(tuning.client, config)
