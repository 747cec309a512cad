"""`k8slite chaos search`: makes schedules of faults, runs them, and shrinks those that fail.

subject -> planner -> schedule -> the runner -> trials -> shrinker -> results -> page

`run.py` checks a search, `loop.py` runs it, `workers.py` forks the trials, and `directory.py` keeps
the files. `ranking.py` orders the faults at points, and `weights.py` has the numbers to tune.

The terms, for a database that renames log.new to log when its task `compact` runs:

    Point      a call on certain files          rename log.new to log
    Stage      a part of a program's life       task
    Occasion   a stage, and what brings it on   the task compact
    Place      a point on an occasion           that rename during compact
    Treatment  what is done at a point          kill before
    Cell       a point and a treatment          the unit of coverage, whatever the occasion
    Attempt    a place and a treatment          what is ranked
    Moment     the trigger of a planned fault   before the first such rename, held for 0.2 s
    Sort       what a schedule is made of       faults at points
"""
