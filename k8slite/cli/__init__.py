"""The `k8slite` command line.

Each module implements a command or a command group, and `command.py` assembles them.

Modules are imported when a command needs them, so that commands start quickly.
"""
