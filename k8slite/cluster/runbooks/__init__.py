"""The procedures that change a control plane, as lists of steps that are carried out and printed.

A step reaches the runbook only by being carried out: `store/runbook.py` does both in one loop. A
procedure that spans processes is a list in each of them. For example, the supervisor starts a new
member, whose own process then adds it as a learner.

steps.py       the steps, and how an operator would make each (pure)
procedures.py  which steps make up a procedure, and in which order (pure)
"""
