"""What the leader kit adds to the engine."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from k8slite.lab.checkers.reviewer import Reviewer
from k8slite.lab.journal import Journal
from k8slite.lab.journal.leadership.work import bursts_of, work_of
from k8slite.lab.journal.verdict import Check
from k8slite.lab.kits.leader.causes import unless_api_failed
from k8slite.lab.kits.leader.checks import ApplicationLeader
from k8slite.lab.kits.leader.excuses import real_late_work
from k8slite.lab.kits.leader.failover import FailoverTime
from k8slite.lab.kits.leader.limits import LeaderSurvives, TwoLeaders, WorkGap, WorkSeen
from k8slite.lab.kits.leader.observer import LeaderObserver
from k8slite.lab.kits.leader.standbys import unless_outsider_led
from k8slite.lab.kits.leader.work import LeaderWork


class LeaderReviewer(Reviewer):
    """Excuses the candidates of a Lease for what they could not prevent, and draws their work."""

    def excuse(self, check: Check) -> Check:
        return unless_outsider_led(unless_api_failed(check, self.journal), self.journal)

    def drawings(self) -> Mapping[str, Any]:
        return {"work": list(_work(self.journal))}


def _work(journal: Journal) -> Iterator[dict[str, Any]]:
    """Yield when each pod renewed the Lease, worked as the leader, and worked without leading."""
    for app, work in journal.derived(work_of).items():
        late_work = real_late_work(work)
        renewals = sorted(update for lease in work.leases.values() for update in lease.renewals)
        for pod in sorted(work.pods):
            own = [late for late in late_work if late.pod == pod]
            times = {
                "renewals": [update.t for update in renewals if update.pod == pod],
                "acts": bursts_of(act for act in work.acts if act.pod == pod),
                "late": bursts_of(act for late in own for act in late.acts),
            }
            spans = [[late.overlap_start, late.end, late.leader.pod] for late in own if late.leader]
            rounded = {name: [round(t, 3) for t in some] for name, some in times.items()}
            yield {"app": app, "pod": pod, "overlaps": spans, **rounded}


KIT: Final = (
    LeaderObserver,
    ApplicationLeader,
    LeaderWork,
    FailoverTime,
    TwoLeaders,
    LeaderSurvives,
    WorkGap,
    WorkSeen,
    LeaderReviewer,
)
