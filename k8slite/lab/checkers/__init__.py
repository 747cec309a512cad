"""The checkers that evaluate a journal. Each has its own file and is listed in `table` (pure).

The journal names each workload's checker and options, so a run can be checked again without the
workload. The checkers in `histories` also accept histories that were imported from Jepsen. Checks
read a fault's recorded traits (`lab/journal/traits.py`) instead of its name, and a request's typed
reply (`lab/journal/replies.py`) instead of its error text.
"""

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.table import CHECKERS, check_references
from k8slite.lab.checkers.verdicts import judge

__all__ = ["CHECKERS", "Checker", "check_references", "judge"]
