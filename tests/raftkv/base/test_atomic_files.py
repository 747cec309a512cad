"""A file is replaced whole or not at all."""

import pytest

from raftkv.base.atomic_files import replacing, write_file


def test_an_interrupted_write_leaves_the_old_file_and_no_draft(tmp_path):
    write_file(path := tmp_path / "file", b"old", 0o600)

    def write_a_part():
        with replacing(path) as file:
            file.write(b"ne")
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        write_a_part()
    assert list(tmp_path.iterdir()) == [path]
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"old", 0o600)


def test_an_error_names_the_file_and_not_its_draft(tmp_path):
    with pytest.raises(FileNotFoundError) as caught:
        write_file(tmp_path / "missing/file", b"")
    assert caught.value.filename == str(tmp_path / "missing/file")
