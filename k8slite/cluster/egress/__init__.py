"""Keeps a test's cluster from reaching other machines, and the user's services on this one.

blocking.py     installs the switch's filter (`network/egress_filter.py`) with its exemptions
refusing.py     the job that refuses and records the packets which that filter drops
senders.py      finds the pod behind such a packet
names.py        follows the answers of the nodes' DNS servers, to allow and report names
webhooks.py     the same rules for API servers, whose connections do not cross the switch
own_servers.py  tells the servers of a test from the user's
attempts.py     the file of blocked connections

Add-ons and reboots rewrite a node's rules, so the filter is on the switch. It only drops packets,
because many kernels cannot reject them on a bridge. A helper process sends the refusals and records
the attempts, so its death opens nothing.
"""
