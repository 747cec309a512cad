"""`k8slite chaos search`: makes schedules of faults, runs them, and shrinks those that fail.

subject -> planner -> schedule -> the runner -> trials -> shrinker -> results -> page

`run.py` is the loop, `workers.py` forks the trials, and `directory.py` keeps the files.
"""
