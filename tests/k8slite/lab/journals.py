"""Journals for the tests of judging: the sample, changed in one respect."""

from k8slite.lab.checkers import judge
from k8slite.lab.journal import Journal, Run
from k8slite.lab.journal.sample import sample_records

RECORDS = list(sample_records(rate=20.0))


def judged(*added, drop=lambda record: False, change=lambda record: record, expect=()):
    """The verdict on the sample with these changes."""
    records = [
        each._replace(expect=expect) if isinstance(each, Run) else change(each)
        for each in RECORDS
        if not drop(each)
    ]
    return judge(Journal([*records, *added]))


def of(kind, **fields):
    """A test for the records of this type with these values."""
    return lambda r: isinstance(r, kind) and all(getattr(r, k) == v for k, v in fields.items())


def troubles(verdict):
    """The result of each check that neither passed nor was skipped."""
    return {c.name: c.result for c in verdict.checks if c.result not in ("pass", "skipped")}
