"""The pytest plugin behind `--resume`, which leaves out what an unfinished run has passed."""

import pytest

from tests.failures import recorded
from tests.sharing import batches_of


class Progress:
    def __init__(self, record):
        self._record = record
        self._unsuccessful = set()
        self._resumed = 0
        record.parent.mkdir(parents=True, exist_ok=True)

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items):
        """Leave out only whole batches, because their tests may depend on each other."""
        passed = set(recorded(self._record))
        done = set()
        for batch in batches_of(items, isolates=False):
            if all(item.nodeid in passed for item in batch.items):
                done.update(batch.items)
        if len(done) < len(items):
            self._resumed = len(done)
            config.hook.pytest_deselected(items=list(done))
            items[:] = [item for item in items if item not in done]
        # A test that runs again must pass again.
        passed -= {item.nodeid for item in items}
        self._record.write_text("".join(f"{test}\n" for test in sorted(passed)))

    def pytest_report_collectionfinish(self):
        if self._resumed:
            return f"Resuming after {self._resumed} tests. To start over, delete {self._record}"
        return []

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self._unsuccessful.add(report.nodeid)
        if report.when == "teardown" and report.nodeid not in self._unsuccessful:
            with self._record.open("a") as file:
                print(report.nodeid, file=file)
