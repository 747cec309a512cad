"""Journals for the tests of judging: the sample, changed in one respect."""

from k8slite.chaos.journal import Journal, Run
from k8slite.chaos.journal.sample import sample_records
from k8slite.chaos.judging import judge

RECORDS = list(sample_records(rate=20.0))


def judged(*added, drop=lambda record: False, change=lambda record: record, expect=()):
    """The verdict on the sample with these changes."""
    records = [
        each._replace(expect=expect) if isinstance(each, Run) else change(each)
        for each in RECORDS
        if not drop(each)
    ]
    return judge(Journal([*records, *added]))


def troubles(verdict):
    """The result of each check that neither passed nor was skipped."""
    return {c.name: c.result for c in verdict.checks if c.result not in ("pass", "skipped")}
