"""The timings of the two kinds of cluster: realistic and `up --fast`. Pure.

All are in seconds. Where failovers are hidden, one fault of the control plane must pass before any
Lease expires, so the values depend on each other: a table that breaks one of the relations in
`Timings.relations` cannot be created. `tuning.py` gives the values to the components.
"""

from __future__ import annotations

import math
from typing import Final

import attrs

from k8slite.cluster.settings.protections import NO_PROTECTIONS, Protections

WITHDRAWAL_SECONDS_MAX: Final = 3.0
"""Within this time, an API server that is cut off from the store takes no more connections."""
NODE_GRACE_SECONDS: Final = 50.0
"""How long Kubernetes 1.36 waits for a silent node."""
SYN_RETRY_SECONDS: Final = 1.0
"""When Linux repeats the first packet of a connection."""
HEARTBEAT_SECONDS_MIN: Final = 0.01
ELECTION_SECONDS_MAX: Final = 50.0
HEARTBEATS_MIN: Final = 5
"""The fewest heartbeats in an election timeout. This and the longest timeout are etcd's limits."""


@attrs.frozen(kw_only=True)
class Timings:
    """The timings of a cluster. `election` is (lease, renew, retry) of leader elections."""

    election: tuple[float, float, float] = (15.0, 10.0, 2.0)
    node_lease_renew: float = 10.0
    node_lease: int = 40
    node_status: float = 10.0
    node_stats: float = 10.0
    """How often kubelets measure the usage of containers."""
    node_monitor: float = 5.0
    node_grace: float = NODE_GRACE_SECONDS
    node_startup_grace: float = 60.0
    node_pressure: float = 300.0
    """How long a node reports pressure after it has ended."""
    toleration: int = 300
    """How long pods stay on a node that is not ready or unreachable."""
    request_patience: float = 30.0
    """How long a component waits for a response before it tries another API server."""
    watch_silence: float = 90.0
    bookmark: float = 60.0
    endpoint: float = 15.0
    """After how long an unresponsive API server leaves the endpoints of `kubernetes`."""
    chaos_dead: float = 20.0
    """How long components killed by chaos stay dead, so that others must take over."""
    raft_tick: float = 0.1
    raft_election_ticks: int = 10
    """A member campaigns after one to two times this many ticks without a leader."""
    raft_heartbeat_ticks: int = 1
    store_connect: float = 3.0
    """The limit for an attempt to connect to a member."""
    store_silence: float = 6.0
    """After how much silence a connection to a member is closed, even if none is better."""
    apiserver_connect: float = 5.0
    """The limit for an attempt to connect to an API server. Pings may end it earlier."""
    ping: float = 1.5
    """After how much silence a component pings its API server."""
    store_check: float = 0.5
    """How often API servers check the store, and the load balancer checks them. While nothing
    waits and all is well, they leave out every other check."""
    withdrawal: float = 1.5
    """How long an API server may lack the store, or be paused, while others serve."""
    store_outage: float = 10.0
    """After how long without the store an API server refuses requests without waiting."""
    standbys: bool = True
    """Whether there are other control planes that can take over."""
    proxy_sync: float = 0.1
    """The least time between two syncs of a proxy. They are cheap, and users watch rollouts."""
    container_poll: float = 0.0
    """How often a kubelet looks for containers that have started or exited; 0: at once."""
    apiserver_start: float = 0.0
    """The least time from the restart of an API server until it serves requests."""
    crd_establish: float = 0.0
    """The least time until a new CRD is served."""
    pod_rate: float = math.inf
    """How many pods each workload controller may create or delete per second, after a burst."""
    workload_retry_max: float = 30.0
    """The longest delay before a workload controller repeats a failed pass."""
    prompt_handover: bool = True
    """Whether controller managers release their Lease, and restarted leaders take theirs back."""
    dns_ttl: int = 5
    """For how long clients may cache the cluster's DNS records."""
    http2: bool = False
    """Whether API servers offer HTTP/2, whose connections outlive a request's timeout."""
    protections: Protections = attrs.field(factory=Protections)

    def __attrs_post_init__(self) -> None:
        broken = [relation for relation, holds in self.relations().items() if not holds]
        if broken:
            raise ValueError(f"these timings do not ensure that {'; that '.join(broken)}")

    @property
    def raft_election(self) -> float:
        """The shortest election timeout of the store."""
        return self.raft_tick * self.raft_election_ticks

    @property
    def raft_heartbeat(self) -> float:
        """The heartbeat interval of the store's leader."""
        return self.raft_tick * self.raft_heartbeat_ticks

    @property
    def store_quiet(self) -> float:
        """Half the time a member may be silent before an API server seeks another connection."""
        return min(max(self.raft_election / 2, 0.25), 0.5)

    @property
    def store_idle(self) -> float:
        """The idle time after which an API server pings the store.

        The server's own health check normally runs sooner.
        """
        return 2.25 * self.store_check

    @property
    def store_failover(self) -> float:
        """The time for replacing the store's leader, even if the first vote is split."""
        return 4 * self.raft_election

    @property
    def apiserver_failover(self) -> float:
        """The time until a component leaves a silent API server: see `client/endpoints.py`."""
        return 3.5 * self.ping

    @property
    def recovery(self) -> float:
        """The time after any single fault until requests succeed again.

        If a whole control plane is cut off, its API server is only taken out of rotation when the
        others have been in touch with the new leader for some checks.
        """
        return max(self.store_failover + 4 * self.store_check, self.apiserver_failover)

    @property
    def takeover(self) -> float:
        """The time until a standby replaces a scheduler or controller manager.

        It looks at the Lease every 1.2 retry periods: once to see the last renewal, once to see the
        expiry.
        """
        lease, _, retry = self.election
        return lease + 2 * 1.2 * retry

    @property
    def endpoint_renew(self) -> float:
        """How often an API server renews the Lease that keeps it in the endpoints."""
        return self.endpoint * 2 / 3

    def relations(self) -> dict[str, bool]:
        """List the invariants that the timings must satisfy, and whether each holds."""
        lease, renew, retry = self.election
        always = {
            "a leader stops before a standby takes over": retry < renew < lease,
            "a new node gets at least the usual time": self.node_grace <= self.node_startup_grace,
            "an idle watch does not count as dead": self.bookmark < self.watch_silence,
            "a standby takes over from a killed leader": (
                self.takeover < self.chaos_dead or not self.standbys
            ),
        }
        return always | (self._failover_relations() if self.protections.store_failover else {})

    def _failover_relations(self) -> dict[str, bool]:
        _, renew, retry = self.election
        node_silence = self.node_lease_renew + self.recovery + self.node_monitor
        return {
            "a leader outlasts a fault": retry + self.recovery + retry <= renew,
            "a node outlasts a fault": node_silence < self.node_lease <= self.node_grace,
            "a request outlasts a fault": self.recovery < self.request_patience,
            "an election does not count as an outage": self.recovery < self.store_outage,
            "a silent member is left before its API server is": (
                2 * self.store_quiet < self.withdrawal
            ),
            "a connection outlasts an election": self.store_failover < self.store_silence,
            "a leader outlasts a dead connection to the store": retry + self.store_silence < renew,
            "a connection to a member outlasts a lost SYN": self.store_connect > SYN_RETRY_SECONDS,
            "a leader outlasts an attempt to reach a lost member": (
                retry + self.store_connect + 2 * self.store_quiet + retry < renew
            ),
            "a request outlasts an attempt to connect": (
                SYN_RETRY_SECONDS < self.apiserver_connect <= self.request_patience
            ),
            "an API server without the store is soon out of rotation": (
                self.withdrawal + 2 * self.store_check < WITHDRAWAL_SECONDS_MAX
            ),
        }


PROTECTED = Timings()
"""Kubernetes' timeouts with all protections: the base of other tables, and no kind of cluster."""
FAST = Timings(
    election=(5.0, 4.0, 0.5),
    node_lease_renew=1.0,
    node_lease=5,
    node_status=2.0,
    node_stats=2.0,
    node_monitor=0.5,
    node_grace=5.0,
    node_startup_grace=6.0,
    node_pressure=5.0,
    toleration=5,
    request_patience=5.0,
    watch_silence=12.0,
    bookmark=5.0,
    endpoint=6.0,
    chaos_dead=8.0,
    raft_tick=0.05,
    raft_heartbeat_ticks=2,
    store_connect=2.0,
    store_silence=3.0,
    ping=0.5,
    store_check=0.25,
    store_outage=5.0,
)


ALONE = attrs.evolve(
    FAST,
    election=PROTECTED.election,
    store_connect=PROTECTED.store_connect,
    store_silence=PROTECTED.store_silence,
    standbys=False,
)
"""The fast timings for a single control plane.

A short Lease has no advantage there, since there is no standby. On a busy machine it would only
expire and restart all controllers. Nor is there another member to try.
"""

REALISTIC = attrs.evolve(
    PROTECTED,
    protections=NO_PROTECTIONS,
    http2=True,
    proxy_sync=1.0,
    container_poll=1.0,
    dns_ttl=30,
    crd_establish=0.025,  # too long for a client that does not wait, but not for a second kubectl
    pod_rate=20.0,
    workload_retry_max=1000.0,
    prompt_handover=False,
    apiserver_start=8.0,  # measured for kube-apiserver 1.34 on two shared cores
    # client-go pings after 30 s of silence, and gives the connection up 15 s later.
    request_patience=45.0,
    ping=45.0 / 3.5,
)
"""The behavior of a default kubeadm HA cluster."""


def timings_of(fast: bool, control_planes: int = 3) -> Timings:
    """Choose a cluster's timings."""
    if not fast:
        return REALISTIC
    return FAST if control_planes > 1 else ALONE


def store_timers(usual: Timings, heartbeat: float, election: float) -> tuple[float, float]:
    """Complete the store's heartbeat interval and election timeout, of which either may be 0.

    Raises ValueError, whose message names the flag of `up`.
    """
    election = election or min(max(usual.raft_election, 10 * heartbeat), ELECTION_SECONDS_MAX)
    if not HEARTBEATS_MIN * HEARTBEAT_SECONDS_MIN <= election <= ELECTION_SECONDS_MAX:
        raise ValueError("--election-timeout must be from 50ms to 50s")
    heartbeat = heartbeat or min(usual.raft_heartbeat, election / HEARTBEATS_MIN)
    if not HEARTBEAT_SECONDS_MIN <= heartbeat <= ELECTION_SECONDS_MAX / HEARTBEATS_MIN:
        raise ValueError("--heartbeat-interval must be from 10ms to 10s")
    if round(election / heartbeat, 6) < HEARTBEATS_MIN:
        raise ValueError(
            "--election-timeout must be at least five times --heartbeat-interval, or a few late "
            "heartbeats would depose the leader"
        )
    return heartbeat, election


def with_store_timers(usual: Timings, heartbeat: float, election: float) -> Timings:
    """Set the store's heartbeat interval and election timeout; see `store_timers`."""
    if not (heartbeat or election):
        return usual
    heartbeat, election = store_timers(usual, heartbeat, election)
    ticks = math.ceil(round(election / heartbeat, 6))
    timings = attrs.evolve(
        usual,
        raft_tick=election / ticks,
        raft_election_ticks=ticks,
        raft_heartbeat_ticks=1,
        protections=NO_PROTECTIONS,  # Their relations may not hold yet.
    )
    if usual.protections.store_failover:
        timings = _lengthened(timings, math.ceil(round(timings.recovery - usual.recovery, 6)))
    return attrs.evolve(timings, protections=usual.protections)


def _lengthened(timings: Timings, seconds: int) -> Timings:
    """Lengthen the Leases and timeouts that must outlast a failover of the store."""
    if seconds <= 0:
        return timings
    lease, renew, retry = timings.election
    return attrs.evolve(
        timings,
        election=(lease + seconds, renew + seconds, retry),
        chaos_dead=timings.chaos_dead + seconds,
        node_lease=timings.node_lease + seconds,
        node_grace=timings.node_grace + seconds,
        node_startup_grace=timings.node_startup_grace + seconds,
        request_patience=timings.request_patience + seconds,
        store_silence=timings.store_silence + seconds,
        store_outage=timings.store_outage + seconds,
    )
