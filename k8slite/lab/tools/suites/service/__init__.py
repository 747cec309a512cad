"""`k8slite chaos service`: a ready-made suite of availability tests for an HTTP Service.

survey.py     reads what is behind the Service
scenarios.py  turns each test into an ordinary scenario, or says why it does not apply
results.py    the finding of each test
suite.py      connects these with `lab/tools/suites/shared`, which runs the tests
"""
