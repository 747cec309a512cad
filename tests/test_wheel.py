"""The source archive, and the wheel that is built from it, have all files and no others."""

from __future__ import annotations

import email
import re
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from raftkv.base.version import VERSION

ROOT = Path(__file__).parents[1]
PACKAGES = ("k8slite/", "netsim/", "raftkv/")

pytestmark = pytest.mark.slow


def build(target: str, source: Path, directory: Path) -> Path:
    command = (sys.executable, "-m", "hatchling", "build", "-t", target, "-d", str(directory))
    subprocess.run(command, cwd=source, check=True)
    (built,) = directory.iterdir()
    return built


def files_in(directory: Path) -> set[str]:
    return {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file()}


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The unpacked source archive."""
    directory = tmp_path_factory.mktemp("source")
    with tarfile.open(build("sdist", ROOT, directory)) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(directory)
    return directory / f"k8slite-{VERSION}"


@pytest.mark.long
@pytest.mark.tool("git")
@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs a clone")
def test_the_source_archive_has_the_files_of_the_repository(source: Path) -> None:
    def listed(*flags: str) -> set[str]:
        output = subprocess.check_output(("git", "ls-files", "-z", *flags), cwd=ROOT, text=True)
        return set(filter(None, output.split("\0")))

    not_added_yet = listed("--others", "--exclude-standard")
    assert files_in(source) - not_added_yet == listed() - listed("--deleted") | {"PKG-INFO"}


@pytest.mark.long
def test_a_wheel_holds_every_file_of_the_packages(source: Path, tmp_path: Path) -> None:
    info = f"k8slite-{VERSION}.dist-info/"
    with zipfile.ZipFile(build("wheel", source, tmp_path)) as wheel:
        packed = {name for name in wheel.namelist() if not name.startswith(info)}
        metadata = email.message_from_string(wheel.read(f"{info}METADATA").decode())
    assert packed == {name for name in files_in(source) if name.startswith(PACKAGES)}
    assert metadata["Version"] == VERSION
    assert metadata.get_payload().startswith("# k8slite")
    assert re.findall(r"\]\((?!https?:).*?\)", metadata.get_payload()) == []
