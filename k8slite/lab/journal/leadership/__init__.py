"""Reconstructs from a journal who led, when leaders failed over, and who did the work. Pure.

One state machine (`leases.py`) turns a Lease's updates into terms, for the runner, the checks and
the timeline. `work.py` finds the work outside those terms, and `lab/kits/leader/excuses.py` lists
everything that can excuse it.

leaders.py elections.py              an application's leaders, and its elections
leases.py lease_updates.py           a Lease's terms, and the updates that they follow from
process_terms.py                     those terms, split by the holder's processes
failovers.py store_failovers.py      the failovers of Leases, applications and the store
silences.py losses.py                when a leader stopped serving, and which fault did that
dependencies.py waits.py             what else can stop its clients, and how long they waited
work.py work_items.py work_gaps.py   a leader's work, its items and its pauses
"""
