"""Utilities that the whole lab shares.

table.py kits.py user_code.py    the classes that kits and plugins add, and the errors of plugins
commands.py command_field.py     run a user's command, and declare it as an option
forking.py termination.py        fork workers, and end on a signal
"""
