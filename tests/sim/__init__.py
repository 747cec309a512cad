"""Whole servers and clients in a simulation, with faults drawn from a seed.

- Network: packet loss, latency, jitter, limited bandwidth, partitions, one-way failures, flapping
  links, and connection resets in the middle of a message. Any of them can target the leader. As in
  TCP, packet loss shows up as a delay, and streams contain no duplicates. The Raft core tests cover
  duplicated and reordered messages.
- Disk: sync errors, bit flips, misdirected writes, and disks that are full, slow, hung or replaced.
  A power loss can tear, zero or drop unsynced sectors, and lose files whose directory was not
  synced.
- Process: kills, pauses, restarts and power loss, on one member or all at once, and membership
  changes.
- Clock: jumps, and clocks that run up to 10% fast or slow.
- Client: requests with unknown outcomes, stopped clients, compactions, backups and leader
  transfers.

After the faults, a run repairs only a majority of the members. If it repaired every member, it
would miss a livelock caused by one member that stays silent.

Some faults are left out on purpose. A run damages only a minority of the disks, because data loss
is expected beyond that. It never cuts off synced data exactly at a record boundary, which no store
could tell from records that were never written. It also never freezes the wall clock, which the
store uses only for display.
"""
