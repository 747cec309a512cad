"""Directories of earlier formats open. Each archive has the data of three members."""

import tarfile
from pathlib import Path

import attrs
import pytest

from tests.k8slite.cluster.real import cluster
from tests.ports import free_port
from tests.waiting import eventually

pytestmark = pytest.mark.machine

MAPS = "/api/v1/namespaces/default/configmaps"


def unpack(name, made):
    with tarfile.open(Path(__file__).parent / "data" / name) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(made.layout.root)
    spec, place = made.layout.read()
    made.layout.write(spec, attrs.evolve(place, port=free_port()))


@pytest.mark.long
def test_a_directory_of_format_1_opens_and_scales(tmp_path):
    with cluster(tmp_path, "old") as made:
        unpack("format-1.tar.xz", made)
        made.must("start")
        assert made.has("from-format-1")
        made.must("scale", "--control-planes", "4")
        assert made.row("raftkv-4")["status"]["members"] == [1, 2, 3, 4]
        assert made.has("from-format-1")


@pytest.mark.long
def test_a_directory_and_a_backup_of_format_3_open_and_get_a_gap(tmp_path):
    """Release 1.6 wrote both, after replacing member 3. The keys in the backup protect nothing."""
    with cluster(tmp_path, "old") as made:
        unpack("format-3.tar.xz", made)
        backup = (made.layout.root / "backup-3.tar").rename(tmp_path / "backup-3.tar")
        made.must("start")
        made.must("remove", "control-plane-1")
        assert eventually(lambda: made.row("raftkv-3")["status"].get("members") == [2, 13])
        assert eventually(lambda: made.get(f"{MAPS}/from-format-3"))
    with cluster(tmp_path, "restored") as made:
        made.must("restore", str(backup))
        assert made.layout.read()[0].plane_numbers == [1, 2, 3]
        assert made.get(f"{MAPS}/from-format-3")
