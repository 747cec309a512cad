"""`k8slite chaos service`: a ready-made suite of availability tests for an HTTP Service.

survey.py     reads what is behind the Service, and undoes the rollout afterwards
scenarios.py  turns each test into an ordinary scenario, or says why it does not apply
suite.py      provides the cluster, and passes the scenarios to the runner
results.py    the table, the JSON and the page
"""
