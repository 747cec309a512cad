"""The configuration of a member. Picklable except for the TLS contexts."""

from __future__ import annotations

import os
from collections.abc import Callable

import attrs

from raftkv.base.host import Address, Tls
from raftkv.base.starvation import is_starved, stretched
from raftkv.raft.config import RaftConfig
from raftkv.server.encryption import Encryption
from raftkv.server.tokens import Signer

DEFAULT_CLIENT_ADDRESS = Address("127.0.0.1", 2379)
DEFAULT_PEER_ADDRESS = Address("127.0.0.1", 2380)


def _above_zero(_: object, attribute: attrs.Attribute[int], value: int) -> None:
    if value <= 0:
        raise ValueError(f"the member {attribute.name} must be above 0, not {value}")


def _ignore(_: bool) -> None:
    """Default for `step_back`."""


@attrs.frozen(kw_only=True)
class ServerConfig:
    """One member. Durations are in seconds, or in ticks of `tick_seconds`.

    name: shown in logs and status.
    id: this member's number, above 0, unique in the cluster. A wiped member needs a new one.
    data_dir: the directory of log and snapshots, as understood by `Host.disk`.
    client_address, peer_address: where to listen; port 0 selects a free one. peer_address None: the
        address that the cluster has recorded for this member.
    peers: id -> peer address of all initial members, including this one. Empty: a single member
        that does not listen for peers. Members added later are known from the log.
    peer_names: id -> the name from which an id in `peers` was derived. If the cluster knows that
        name under another id, the address is not used.
    initial_voters: the members that founded the cluster, if `peers` lists others by now.
    join: this member was added to a running cluster (`member_add`). It starts with an empty log and
        waits for the leader; `peers` may list members to contact.
    must_exist: this member has run before. Without a log it raises DataLost instead of making one.
    advertise_peer_address: where peers reach this member, if it differs from `peers` and from the
        listening address.
    cluster: a name that keeps members of different clusters apart.
    tls, peer_tls: mutual TLS for clients and between members; None: no TLS.
    peers_listen_plain: listen for peers without TLS, although `peer_tls` is given.
    allow_plain_peers: connect without TLS to a peer that does not answer with it. Both are for
        turning TLS on one member at a time.
    advertise_client_address: where clients reach this member, if not at the listening address.
    snapshot_entries, snapshot_bytes: log entries and log bytes between two snapshots.
    catch_up_entries: entries kept before a snapshot, so that slow followers need no snapshot.
        Fewer are kept if they would be larger than `snapshot_bytes`.
    progress_seconds: interval of progress notifications for idle watches that requested them.
    check_seconds: interval at which members compare their states (`corruption`).
    sweep_seconds: interval at which the leader ages client sessions; ten idle ones end a session.
    connect_seconds: the limit for each attempt to connect to a peer.
    campaign_at_start: start an election at once, for a quick start of a new cluster.
    fsync: False gives up durability for speed; only for tests.
    slow_sync_seconds: makes each sync take this much longer; only for measurements.
    priority: shown in the status. The caller of `open_server` runs `raftkv.client.priority`.
    etcd_address: where this member also serves etcd's API. The caller of `open_server` runs that
        service (`raftkv.etcd`). advertise_etcd_address: its address for clients, if different.
    memory_bytes: returns the memory use of the process, for the status.
    step_back: called with True to let other processes preempt this one (`timeslice`), and with
        False to end that. Used during start and catch-up, when no client waits for this member.
    yield_processor: lets other processes run after an acknowledgement. A simulation has none.
    token_seconds: how long a simple token lasts without use. jwt: issue JSON Web Tokens instead.
    certificate_users: without a token, the name in a client's certificate is its user.
    finish_upgrade: raise the store's version as soon as all members know it, and not only when a
        request needs it. Such a request then also works while a member is down.
    fast_elections: campaign as soon as the leader's connection closes, and in turn if it is silent.
        False: wait for a random election timeout after its last regular heartbeat, as etcd does.
    """

    id: int = attrs.field(default=1, validator=_above_zero)
    name: str = ""
    data_dir: str = "raftkv-data"
    client_address: Address = DEFAULT_CLIENT_ADDRESS
    peer_address: Address | None = DEFAULT_PEER_ADDRESS
    advertise_client_address: Address | None = None
    advertise_peer_address: Address | None = None
    etcd_address: Address | None = None
    advertise_etcd_address: Address | None = None
    join: bool = False
    must_exist: bool = False
    peers: dict[int, Address] = attrs.field(factory=dict)
    peer_names: dict[int, str] = attrs.field(factory=dict)
    initial_voters: tuple[int, ...] = ()
    cluster: str = "raftkv"
    tls: Tls | None = None
    peer_tls: Tls | None = None
    tick_seconds: float = 0.1
    election_ticks: int = 10
    heartbeat_ticks: int = 1
    snapshot_entries: int = 10_000
    snapshot_bytes: int = 64 * 1024 * 1024
    catch_up_entries: int = 5_000
    progress_seconds: float = 10.0
    check_seconds: float = 60.0
    sweep_seconds: float = 60.0
    connect_seconds: float = 5.0
    campaign_at_start: bool = False
    fsync: bool = True
    slow_sync_seconds: float = 0.0
    priority: int = 0
    quota_bytes: int = 2 * 1024 * 1024 * 1024
    memory_bytes: Callable[[], int] | None = None
    step_back: Callable[[bool], None] = _ignore
    yield_processor: Callable[[], None] = os.sched_yield
    token_seconds: float = 300.0
    jwt: Signer | None = None
    bcrypt_cost: int = 10
    certificate_users: bool = False
    learners_max: int = 4
    etcd_gateway: bool = True
    finish_upgrade: bool = False
    peers_listen_plain: bool = False
    allow_plain_peers: bool = False
    fast_elections: bool = True

    @peers.validator
    def _check_peers(self, attribute: object, value: dict[int, Address]) -> None:
        if value and self.id not in value:
            raise ValueError(f"the list of peers lacks this member (id {self.id})")

    @property
    def display_name(self) -> str:
        return self.name or f"member-{self.id}"

    @property
    def voters(self) -> tuple[int, ...]:
        """The initial voters; empty for a member that joins."""
        if self.join:
            return ()
        return tuple(sorted(self.initial_voters or self.peers)) or (self.id,)

    @property
    def election_seconds(self) -> float:
        return self.election_ticks * self.tick_seconds

    def raft(self) -> RaftConfig:
        return RaftConfig(
            id=self.id,
            election_ticks=self.election_ticks,
            heartbeat_ticks=self.heartbeat_ticks,
            hold_commit_news=True,
            campaign_in_turn=self.fast_elections,
            campaign_at_start=self.campaign_at_start or len(self.voters) == 1,
        )

    def encryption(self) -> Encryption:
        return Encryption(
            tls=self.peer_tls,
            listens_plain=self.peers_listen_plain,
            allows_plain=self.allow_plain_peers,
        )

    def stall_seconds(self) -> float:
        """The duration after which a sync is considered hung."""
        return stretched(self.election_seconds)

    def idle_ticks(self) -> int:
        """The most ticks between two messages of an idle leader, if more than `heartbeat_ticks`.

        Two heartbeats still fit into an election timeout. A starved leader needs all the margin.
        """
        return 0 if is_starved() or not self.fast_elections else self.election_ticks * 2 // 5

    def next_tick_seconds(self, *, leads: bool) -> float:
        """The time until the next tick.

        A starved member ticks slowly, and so waits longer for others. But a leader still sends two
        heartbeats in the usual election timeout, since its followers may not be starved.
        """
        seconds = stretched(self.tick_seconds)
        longest = max(self.tick_seconds, self.election_seconds / self.heartbeat_ticks / 2)
        return min(seconds, longest) if leads else seconds
