"""A directory of format 1 opens. The archive has three members' data, and no keys."""

import tarfile
from pathlib import Path

import attrs
import pytest

from tests.k8slite.cluster.real import cluster
from tests.ports import free_port

pytestmark = pytest.mark.machine


@pytest.mark.long
def test_a_directory_of_format_1_opens_and_scales(tmp_path):
    with cluster(tmp_path, "old") as made:
        with tarfile.open(Path(__file__).parent / "data" / "format-1.tar.xz") as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(made.layout.root)
        spec, place = made.layout.read()
        made.layout.write(spec, attrs.evolve(place, port=free_port()))
        made.must("start")
        assert made.has("from-format-1")
        made.must("scale", "--control-planes", "4")
        assert made.row("raftkv-4")["status"]["members"] == [1, 2, 3, 4]
        assert made.has("from-format-1")
