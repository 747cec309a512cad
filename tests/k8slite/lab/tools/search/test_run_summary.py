"""What the search reads from the journal of a trial."""

import pytest

from k8slite.lab.journal import End, FaultEnded, FaultStarted, Journal, Op
from k8slite.lab.tools.search.planned_fault import PlannedFault
from k8slite.lab.tools.search.run_summary import RunSummary
from k8slite.lab.tools.search.schedule import Schedule


@pytest.mark.parametrize(
    ("sent", "end", "outcome", "counts"),
    [
        pytest.param(2.0, 2.9, "ok", True, id="between"),
        pytest.param(2.0, 2.9, "unknown", False, id="no answer"),
        pytest.param(2.0, 3.5, "ok", False, id="answered after the second fault"),
        pytest.param(1.1, 1.2, "ok", False, id="before the first fault was in force"),
    ],
)
def test_service_between_two_faults_takes_a_whole_request(sent, end, outcome, counts):
    faults = tuple(PlannedFault(id=n, kind="pause", group="db", role="all") for n in (1, 2))
    records = [
        FaultStarted(1.0, 1, "pause", "pause db"),
        FaultEnded(2.5, 1, (1.3, 2.4)),
        FaultStarted(3.0, 2, "pause", "pause db"),
        Op(sent, sent, end, "load", "request", outcome),
        End(5.0),
    ]
    _, second = RunSummary(Schedule(1.0, faults), Journal(records)).seen()
    assert second.was_served == counts
