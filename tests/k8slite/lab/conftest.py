import pytest

from k8slite.lab.checkers import verdicts
from tests.k8slite.lab.client_gaps import understated_failovers


@pytest.fixture(autouse=True)
def _failovers_cover_the_clients_gaps(monkeypatch):
    """Check every run that a test judges in this process: no failover is shorter than its gap."""
    judge = verdicts._judge
    understated = []

    def judge_and_compare(journal):
        verdict = judge(journal)
        understated.extend(understated_failovers(journal, verdict.failovers))
        return verdict

    monkeypatch.setattr(verdicts, "_judge", judge_and_compare)
    yield
    assert not understated
