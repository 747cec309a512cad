"""`k8slite chaos leader`: a ready-made suite of tests for a controller's leader election.

discovery.py  finds the Leases that pods hold
survey.py     waits for the pods behind a Lease
scenarios.py  turns each test into an ordinary scenario, or says why it does not apply
results.py    the figures and the finding of each test
suite.py      connects these with `lab/tools/suites/shared`, which runs the tests
"""
