from pathlib import Path

import pytest


@pytest.fixture(autouse=True, scope="session")
def _only_in_a_guest():
    assert Path("/run-job").exists(), "these tests change their machine: run them by .ci/kernel-vm"
