"""How connections from the machine reach a cluster.

publishing.py  binds the published ports
balancer.py    decides which API servers receive connections
relaying.py    copies the data of one TCP connection to another
"""
