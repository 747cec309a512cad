"""The tests of examples/operator pass as a user runs them, here in parallel."""

import shutil
from pathlib import Path

import pytest

from tests.k8slite.testing.test_plugin import run

pytestmark = pytest.mark.machine

EXAMPLE = Path(__file__).parents[2] / "examples" / "operator"
CLEAN = """
import pytest

@pytest.mark.parametrize("number", range(4))
def test_clean(k8slite, number):
    assert k8slite.list("secrets") == []
    k8slite.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "mine"}})
"""


@pytest.mark.slow
def test_the_example_passes_under_xdist_where_each_test_has_a_clean_cluster(tmp_path):
    shutil.copytree(EXAMPLE, tmp_path / "operator")
    (tmp_path / "test_clean.py").write_text(CLEAN)
    output = run(tmp_path, "pytest", "-n2", "-Werror")
    assert " 6 passed in " in output, output
    assert not list(tmp_path.glob("home/*"))
