"""How connections from the machine reach a cluster.

publishing.py  binds the published ports
balancer.py    decides which API servers receive connections
relaying.py    copies the data of one TCP connection to another

On a fast cluster, the API servers share one listening socket, so clients need one address and no
proxy. On a realistic cluster, pods reach each API server at its control plane's own address, and
the supervisor relays users' connections like HAProxy (`supervision/load_balancer.py`).
"""
