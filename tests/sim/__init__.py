"""Whole servers and clients in a simulation, with faults drawn from a seed.

After the faults, a run repairs only a majority of the members. If it repaired every member, it
would miss a livelock caused by one member that stays silent.

Some faults are left out on purpose. A run damages only a minority of the disks, because data loss
is expected beyond that. It never cuts off synced data exactly at a record boundary, which no store
could tell from records that were never written. It also never freezes the wall clock, which the
store uses only for display.
"""
