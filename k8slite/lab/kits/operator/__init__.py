"""Tests an operator under faults of the API.

kit.py                   lists the checker for the engine
oracles.py               judges an operator's run, and tells what led to a violation
differences.py views.py  compare its objects with those of undisturbed runs
explorer/                `chaos operator`, which derives the faults from an operator's writes

`lab/checkers/object_history.py` replays the objects, because the light cluster needs that too.
"""
