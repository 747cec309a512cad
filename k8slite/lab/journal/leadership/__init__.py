"""Reconstructs from a journal who led, when leaders failed over, and who did the work. Pure.

One state machine (`leases.py`) turns a Lease's updates into terms, for the runner, the checks and
the timeline. `work.py` finds the work outside those terms, and `lab/checkers/excuses.py` lists
everything that can excuse it.
"""
