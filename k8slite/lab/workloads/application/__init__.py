"""The base of the workloads that check the data of a user's application.

load.py options.py      the class that declares a workload, its driver, and its `client` option
pool.py                 the clients, each beside one pod, and the history of their calls
program.py protocol.py  the running program of one client, and the lines that it speaks
setup.py                lets a client create its table or topic before the load
status.py               asks a member for its role, as a `database` or `client` leader rule does

Each client program runs in the network namespace of one pod, which puts it on that pod's side of
any partition. The workloads themselves are in `lab/kits/history` and `lab/kits/database`.
"""
