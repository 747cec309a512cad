"""Sends entries, commit indexes, snapshots and read heartbeats from the leader to members.

Responses are handled in leader.py.
"""

from __future__ import annotations

from raftkv.raft.core import Core
from raftkv.raft.messages import AppendEntries, Entry, Heartbeat, InstallSnapshot, Snapshot
from raftkv.raft.progress import Progress, State

_NO_ENTRIES: list[Entry] = []


def flush(core: Core) -> None:
    """Send each member what it lacks, within its window, and begin the next read round."""
    core.flush_due = core.news_held = False
    for member, peer in core.progress.items():
        state = peer.state
        if state is State.REPLICATE:
            _replicate(core, member, peer)
        elif state is State.PROBE and not peer.probe_sent:
            _send_append(core, member, peer)
    if core.reads.wants_round:
        _begin_read_round(core)


def _replicate(core: Core, member: int, peer: Progress) -> None:
    """Fill the window, but send at most one message per batch of already committed entries.

    No client waits for those. A member that was away for long lacks many of them, and sending them
    all at once would delay other work.
    """
    last, commit = core.log.last_index, core.log.commit
    while peer.next <= last and not peer.inflights.full:
        before = peer.next
        _send_append(core, member, peer)
        if peer.state is not State.REPLICATE:
            return  # the entries are compacted
        assert peer.next > before
        if peer.next <= commit:
            core.flush_due = core.flush_due or not peer.inflights.full
            break
    if peer.commit_sent < commit:
        # No entries to send, or the window is full: send the commit index alone. It needs no
        # response, as the next heartbeat repeats it.
        send_empty(core, member, peer, reply=False)


def _send_append(core: Core, member: int, peer: Progress) -> None:
    """Send the next entries in one message (a probe may have none), or a snapshot."""
    log = core.log
    prev_index = peer.next - 1
    prev_term = log.term_at(prev_index)
    if prev_term is None:
        _send_snapshot(core, member, peer)
        return
    if peer.next <= log.last_index:
        entries = log.slice(peer.next, log.last_index, core.config.max_append_bytes)
        size = len(entries[0].data) if len(entries) == 1 else sum(len(e.data) for e in entries)
        last = entries[-1].index
    else:
        entries, size, last = _NO_ENTRIES, 0, prev_index
    commit = log.commit
    core.before_sync.append(
        AppendEntries(member, core.id, core.term, prev_index, prev_term, commit, True, entries)
    )
    peer.commit_sent = commit
    peer.sent(last, size)


def send_empty(core: Core, member: int, peer: Progress, *, reply: bool) -> None:
    """Send the commit index without entries."""
    log = core.log
    prev_index = peer.next - 1
    prev_term = log.term_at(prev_index)
    if prev_term is None:
        return  # compacted meanwhile; the next response or nudge handles it
    peer.commit_sent = log.commit
    core.before_sync.append(
        AppendEntries(
            member, core.id, core.term, prev_index, prev_term, log.commit, reply, _NO_ENTRIES
        )
    )


def _send_snapshot(core: Core, member: int, peer: Progress) -> None:
    """Send a snapshot, but only to an active member."""
    meta = core.log.snapshot_meta
    assert meta is not None, "entries were compacted without a snapshot"
    assert meta.index >= core.log.offset
    if not peer.active:
        peer.become_probe()
        peer.probe_sent = True  # resume when it answers a heartbeat
        return
    core.before_sync.append(InstallSnapshot(member, core.id, core.term, Snapshot(meta, b"")))
    peer.become_snapshot(meta.index)


def nudge(core: Core, member: int, peer: Progress) -> None:
    """Check for lost messages of a lagging member that has answered a heartbeat.

    All messages of a full window, or their responses, may have been lost. An empty request at the
    end of what was sent yields an acknowledgement or a rejection.
    """
    if peer.state is State.PROBE:
        peer.probe_sent = False
        core.flush_due = True
    elif peer.state is State.REPLICATE and peer.match < core.log.last_index:
        if peer.next <= core.log.last_index and not peer.inflights.full:
            core.flush_due = True
        elif core.log.term_at(peer.next - 1) is not None:
            send_empty(core, member, peer, reply=True)
        else:
            peer.become_probe()
            core.flush_due = True


def _begin_read_round(core: Core) -> None:
    """Start a round of heartbeats to confirm the pending reads.

    Under load, only a bare majority is asked, since each further answer wastes two wake-ups.

    An idle leader asks every member, so that the round serves as its next heartbeat.
    """
    sequence = core.reads.begin_round()
    commit = core.log.commit
    asked = core.reads.quickest or core.configuration.voters
    if core.quiet_elapsed >= core.config.heartbeat_ticks:
        asked, core.quiet_elapsed = core.configuration.members, 0
    for member, peer in core.progress.items():
        if member in asked:
            known = min(peer.match, commit)
            core.before_sync.append(Heartbeat(member, core.id, core.term, known, sequence))
