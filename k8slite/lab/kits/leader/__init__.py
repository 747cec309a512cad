"""Tests leader election. `lab/journal/leadership` reads the terms and the work from a journal.

kit.py observer.py     the kit's classes, and the observer of work and handovers
checks.py              one pod leads again after healing
work.py                only the leader works, and a handover loses no work or traffic
standbys.py            the standbys keep competing
excuses.py             the reasons for which late work is no failure
failover.py limits.py  the entries of `expect`
causes.py              why an election failed, and when the API is to blame
suite/                 `chaos leader`
"""
