"""The checkers that evaluate a journal. Each has its own file and is listed in `table` (pure).

The journal names each workload's checker and options, so a run can be checked again without the
workload. The checkers in `histories` also accept histories that were imported from Jepsen. Checks
read a fault's recorded traits (`lab/journal/traits.py`) instead of its name, and a request's typed
reply (`lab/journal/replies.py`) instead of its error text.

verdicts.py table.py checker.py   combine the checks, list the checkers, and define their base class

The checkers:
limits/ conditions/               the entries of `expect`
application/ diagnosis/ fixes/ operators/
                                  the user's software, the causes of its outages, and operators
histories/ transactions/ linearizability.py
                                  the consistency of what clients saw
control_plane/ store/             k8slite's own components, and recorded store behaviour
run/ findings.py                  whether the run can be trusted, and what was found while it ran

Who is to blame:
excuses.py lost_quorum.py unprovoked_outages.py
                                  reasons for lateness that are not the software's fault
starvation.py processor_times.py  a lack of CPU time
scope.py leniencies.py            whose software the run tests, and what protected it
leader_causes.py election_causes.py address_causes.py crashes.py fatal_errors.py
                                  the causes of failed elections and of crashes

Reading a journal:
loads.py changes.py windows.py    select requests, changes and time intervals
log_excerpts.py log_abridging.py  choose the log lines to show
"""

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.table import CHECKERS, check_references
from k8slite.lab.checkers.verdicts import judge

__all__ = ["CHECKERS", "Checker", "check_references", "judge"]
