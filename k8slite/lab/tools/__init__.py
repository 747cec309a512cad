"""The commands that work for any kind of software. Nothing in the engine imports them.

search/     `chaos search`, which generates schedules of faults and shrinks a failure
matrix/     `chaos matrix`, which combines each fault with each of its targets
dashboard/  the live page of a running cluster
doctor/     checks that each family of faults has an effect on this machine
"""
