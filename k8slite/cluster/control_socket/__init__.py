"""How commands talk to a cluster's supervisor.

control.py               the client and the server of the socket
messages.py requests.py  typed messages, and the requests that the supervisor answers
running_code.py          notices that the supervisor runs another version than the command
"""
