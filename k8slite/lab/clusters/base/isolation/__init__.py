"""Isolates each operator's ports and files, as a pod would, so that many can run at once.

`namespaces` is what tests use. It runs `program`, which makes the namespaces and relays to them.
"""
