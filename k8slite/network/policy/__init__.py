"""Enforces NetworkPolicies on the ingress and egress traffic of a node's pods.

plan.py      what policies allow for each pod of the node (pure)
rules.py     the plan as nftables rules, and updates of them (pure)
enforcer.py  the loop that watches the API and calls nft
gate.py      lets a new pod wait until its rules are in place
"""
