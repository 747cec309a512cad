"""A seeded model of replicated services with bugs and harmless habits, behind the real drivers.

`python -m tests.k8slite.lab.kits.history.model` prints the verdicts that each of them gets.
"""
