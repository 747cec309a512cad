"""`k8slite chaos service`: a ready-made suite of availability tests for an HTTP Service.

survey.py              reads what is behind and around the Service
request.py             chooses the protocol, host and path
foreign_ports.py       recognizes a port that does not speak HTTP
scenarios.py waits.py  turns each test into a scenario, or says why it does not apply
results.py             the finding of each test
tracing.py             repeats a failed test with ptrace, if only that can show its cause
suite.py               connects these with `lab/suites/shared`, which runs the tests
"""
