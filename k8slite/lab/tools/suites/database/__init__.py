"""`k8slite chaos database`: a ready-made suite that fails a database's primary under load.

handshake.py  the program that tells which protocol a port speaks
logins.py     the logins that a pod's Secrets and configuration suggest
discovery.py  which servers form the database
endpoints.py  which Services and monitors take its writes
managers.py   what its custom resource asks for, and which pods are its operator
operators.py  looks up owners and the operator, and moves that off the primary's node
power.py      whether a dead node can lose its unsynced data
survey.py     asks the running servers, and waits until they are ready for a test
unsupported.py  names an engine that has no client, such as Kafka
scenarios.py  turns each test into an ordinary scenario, or says why it does not apply
results.py    the figures and the finding of each test
suite.py      connects these with `lab/tools/suites/shared`, which runs the tests

What differs between engines is in `lab/engines`. The judgement is that of any `database`
load, in `lab/checkers/histories`.
"""
