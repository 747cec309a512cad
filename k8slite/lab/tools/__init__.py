"""The commands that are built on the engine. Nothing in the engine imports them.

suites/     ready-made tests: `chaos service` and `chaos leader`
search/     `chaos search`, which generates schedules of faults and shrinks a failure
explorer/   `chaos operator`, which derives API faults from an operator's writes
matrix/     `chaos matrix`, which combines each fault with each of its targets
dashboard/  the live page of a running cluster
doctor/     checks that each family of faults has an effect on this machine
"""
