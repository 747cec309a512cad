"""`k8slite chaos leader`: a ready-made suite of tests for a controller's leader election.

discovery.py  finds the Leases that pods hold, and a selector for those pods
survey.py     waits for the pods behind a Lease
scenarios.py  turns each test into a scenario, or says why it does not apply
results.py    the figures and the finding of each test
suite.py      connects these with `lab/suites/shared`, which runs the tests
"""
