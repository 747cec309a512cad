"""One folder for each kind of software that the lab tests. The engine imports none of them.

service/   the availability of a Service
leader/    leader election
history/   the consistency of what an application's clients saw
database/  replicated databases, on top of the `set` of `history`
address/   virtual addresses; the smallest kit, so read it first
operator/  operators under faults of the API

Each `kit.py` lists its kit's workloads, observers, checkers and reviewer in `KIT`, and is itself
listed in `lab/base/kits.py`.
"""
