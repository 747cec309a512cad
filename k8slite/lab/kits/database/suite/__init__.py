"""`k8slite chaos database`: a ready-made suite that fails a database's primary under load.

handshake.py       the program that tells which protocol a port speaks
logins.py          the logins that a pod's Secrets and configuration suggest
discovery.py       which servers form the database, if a client speaks to them
endpoints.py       which Services and monitors take its writes
managers.py        what its custom resource asks for, and which pods are its operator
operators.py       finds the operator, and moves it off the primary's node
own_client.py      the members of a store that only the user's client can talk to
survey.py          asks the running servers, and waits until they are ready for a test
scenarios.py       turns each test into a scenario, or says why it does not apply
results.py         the figures and the finding of each test
suite.py power.py  connects these with `lab/suites/shared`, which runs the tests
"""
