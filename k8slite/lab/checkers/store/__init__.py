"""Checkers of recorded behaviour, written independently of the systems that they check. Pure.

`k8slite.lab.checkers` applies them to journals, and the simulations of the store to its log.
"""
