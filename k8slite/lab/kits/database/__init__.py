"""Tests replicated databases and brokers. The `database` load and its checker extend `set`.

kit.py observer.py       the kit's classes, and the observer that `wait` steps ask
load.py objects.py       the workload, and the objects that it records for fixes
members.py endpoints.py  write to each member, and through each endpoint
peers.py deliveries.py   a broker's members, and its order and duplicates
checks.py                the checkers; start here
runs.py                  the members, the primary, and what their settings promise
losses.py                judges each lost write by the member that acknowledged it
failovers.py             checks the failover and the endpoints
causes.py                declares the causes
diagnoses.py             finds the cause of a failure
start_order.py           finds that `OrderedReady` keeps the members from restarting
fixes.py                 words its fix, also in an operator's terms
suite/                   `chaos database`

What differs between engines is in `lab/engines`, and their clients are in `lab/workloads/clients`.
"""
