"""Finds the causes of availability failures in a journal.

The cause of a failed request is what was happening to the pod that got it.

    explaining.py  adds the causes to a failed check
    causes.py      declares the causes
    rules.py       the rules for one request at one pod; start here
    turnover.py    the rules for a terminating pod
    outages.py     why a Service had no ready endpoint
    restarts.py    why a container restarted
    tasks.py       why a drain or a rollout failed
    fixes.py       the fixes for probes and shutdowns
    notes.py       flaws that no check has failed for
    episodes.py    looks up the state of a Service or pod at a time

A wrong cause is worse than none. The manifest never makes a cause; it only chooses the fix.

The rules rest on two observations: the `http` load learns each request's pod from conntrack events
(`lab/worlds/processes/destinations.py`), and kubelets report each stage of a shutdown.
"""
