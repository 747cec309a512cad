"""One member of the store: its replica, its peers, its clients and their watches.

Starting a member:
running.py main.py                  open a member, and connect its parts into a `Server`
config.py contradictions.py failure.py
                                    its configuration, conflicts with its data, and its fatal error

The replica, an actor that owns the Raft core and the state machine:
replica.py inbox.py                 its loop, and the work that other tasks have for it; start here
clock.py catch_up.py                Raft ticks, and throttling while the member is behind
batching.py proposing.py entries.py quota.py
                                    turn waiting writes into log entries, or refuse them
applying.py steps.py pending.py     apply committed entries in small steps, and answer their clients
member_changes.py handovers.py      membership changes, and leadership transfers
leases.py session_expiry.py compaction.py
                                    expire leases, client sessions and history
corruption.py reporting.py          compare the members' states, and report elections

Clients:
connections.py client_sessions.py   decode requests, and keep each client's state
arguments.py effort.py batch_requests.py
                                    check requests, limit their cost, and unpack batches
reading.py known_pages.py watch_streams.py
                                    answer reads, skip pages that the sender has, and send events
announcements.py forwarding.py      announce new leaders, and pass requests to other members
hashes.py backups.py local_requests.py
                                    checksums, backups, and reads without a quorum
access.py accounts.py tokens.py json_web_tokens.py
                                    authorization, logins and their tokens

Peers:
peers.py peer.py dialing.py encryption.py
                                    streams between members, their handshake, and TLS
admission.py identities.py incarnations.py
                                    keep out other stores, and members that lost their data
roster.py transfers.py              the members' addresses, and streaming of snapshots

The disk:
snapshots.py arrivals.py            write snapshots, and receive the leader's
cold_log.py                         frees the data of old log entries
integrity.py seed.py                detect lost data, and make a backup from plain keys
slow_disk.py unsynced.py            disks for tests and measurements

Administration:
administration.py versions.py       administrators' requests, and upgrades of the store's version
status.py metrics.py peer_metrics.py request_metrics.py
                                    status and Prometheus metrics
holds.py                            keeps a leader at a moment, for an experiment
"""

from raftkv.server.config import ServerConfig
from raftkv.server.main import Server
from raftkv.server.running import open_server

__all__ = ["Server", "ServerConfig", "open_server"]
