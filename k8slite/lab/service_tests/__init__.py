"""`k8slite chaos service`: a ready-made suite of availability tests for an HTTP Service.

survey.py     reads what is behind the Service
scenarios.py  turns each test into an ordinary scenario, or says why it does not apply
suite.py      connects these two with base.py

`lab/leader_tests` shares the other modules:

base.py       provides the cluster, and passes the scenarios to the runner
deployment.py deploys the manifests that `lab/preflight` has checked
waiting.py    waits until a test can begin
rollback.py   undoes the rollout afterwards
results.py    the table, the JSON and the page
"""
