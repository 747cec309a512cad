"""The judge, and the checkers that apply to any software. Kits add their own (pure).

The journal names each workload's checker and options, so a run can be checked again without the
workload. Checks read a fault's recorded traits (`lab/journal/traits.py`) instead of its name, and a
request's typed reply (`lab/journal/replies.py`) instead of its error text.

verdicts.py table.py          combine the checks, and list the checkers
checker.py reviewer.py        the base classes that kits extend
limits/ conditions/           the general entries of `expect`
application/ fixes/           the user's workloads, and the fixes that several kits advise
histories/ linearizability.py
                              the consistency of what clients saw
control_plane/ store/         k8slite's own components, and recorded store behaviour
run/ findings.py              whether the run can be trusted, and what was found while it ran
starvation.py processor_times.py lost_quorum.py
                              reasons for a failure that are not the software's fault
scope.py leniencies.py        whose software the run tests, and what protected it
crashes.py complaints.py      the causes of crashes, and the log lines worth quoting
loads.py changes.py windows.py
                              select requests, changes and time intervals
object_history.py             replays the objects and requests of an operator's run
log_excerpts.py log_abridging.py
                              choose the log lines to show
"""

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.table import CHECKERS, check_references
from k8slite.lab.checkers.verdicts import judge

__all__ = ["CHECKERS", "Checker", "check_references", "judge"]
