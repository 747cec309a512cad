"""Tests the availability of a Service, and finds the causes of its failures.

The cause of a failed request is what was happening to the pod that got it.

kit.py checks.py              the kit's classes, and the checks `serving` and `restarts`
explaining.py                 adds the causes to a failed check, drain or rollout
causes.py                     declares the causes
rules.py                      the rules for one request at one pod; start here
turnover.py launchers.py      the rules for a terminating pod, and for its process 1
upstreams.py                  the rules for pods behind a proxy, and for dependencies
outages.py                    why a Service had no ready endpoint
restarts.py probe_failures.py
                              why a container restarted, and why a probe failed
fixes.py                      the fixes for probes and shutdowns
notes.py                      flaws that no check has failed for
episodes.py                   looks up the state of a Service or pod at a time
suite/                        `chaos service`

A wrong cause is worse than none. The manifest never makes a cause; it only chooses the fix.

The rules rest on two observations: the `http` load learns each request's pod from conntrack events
(`lab/worlds/processes/destinations.py`), and kubelets report each stage of a shutdown.
"""
