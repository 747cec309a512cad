"""`k8slite image build-* --archive` writes a loadable image without a cluster."""

import os
import re
import signal
import tarfile
from pathlib import Path

import pytest

from k8slite.cli.main import main
from k8slite.kubelet.images import build
from k8slite.kubelet.images.archive import open_archive
from k8slite.kubelet.images.programs import Programs
from k8slite.kubelet.images.store import ImageStore
from tests.needs import can_chown

BUILD = ["image", "build-rootfs", "mine:1", "root", "--archive"]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("K8SLITE_CACHE", str(tmp_path / "cache"))
    (tmp_path / "project/root").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project")
    Path("root/server").write_text("#!/bin/sh\n")
    Path("main.py").write_text("print('hello')\n")


def files():
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


def top_layer(path):
    with open_archive(Path(path)) as archive:
        (image,) = archive.images()
        with archive.open(image.layers[-1].path) as file, tarfile.open(fileobj=file) as tar:
            return {member.name: member for member in tar}


def test_the_archive_has_the_image_that_a_cluster_would_get(tmp_path, capsys):
    assert main([*BUILD, "mine.tar", "--entrypoint", "/server"]) == 0
    said = capsys.readouterr().out
    assert re.fullmatch(
        r"built docker.io/library/mine:1 \([\d.]+ (kB|Bytes)\) into mine.tar\n", said
    )
    (loaded,) = ImageStore(tmp_path / "loaded").load("mine.tar")
    recipe = build.Recipe(root=Path("root"), entrypoint=("/server",))
    built = build.build(ImageStore(tmp_path / "built"), "mine:1", recipe)
    assert (loaded.id, loaded.names) == (built.id, built.names)
    assert not (tmp_path / "home").exists()


def test_standard_output_gets_only_the_archive(capsysbinary):
    assert main([*BUILD, "-"]) == 0
    piped = capsysbinary.readouterr().out
    assert main([*BUILD, "mine.tar"]) == 0
    assert piped == Path("mine.tar").read_bytes()


def test_a_named_pipe_is_written_to_and_not_replaced():
    os.mkfifo("pipe")
    with open(os.open("pipe", os.O_RDONLY | os.O_NONBLOCK), "rb") as pipe:
        assert main([*BUILD, "pipe"]) == 0
        assert b"index.json" in pipe.read()
    assert Path("pipe").is_fifo()


def test_a_rebuild_leaves_the_previous_archive_out_of_the_source(monkeypatch):
    monkeypatch.setattr(Programs, "add", lambda *_: None)  # copying the interpreter takes seconds
    for _ in range(2):
        assert main(["image", "build-python", "app:1", ".", "--archive", "app.tar"]) == 0
    assert set(top_layer("app.tar")) == {"app/main.py", "app/root/server"}


def test_the_files_of_a_non_root_user_belong_to_root_in_the_image(monkeypatch):
    if can_chown():
        os.chown("root/server", 1234, 1234)
        monkeypatch.setattr(os, "geteuid", lambda: 1234)
        monkeypatch.setattr(os, "getegid", lambda: 1234)
    assert main([*BUILD, "mine.tar"]) == 0
    server = top_layer("mine.tar")["./server"]
    assert (server.uid, server.gid) == (0, 0)


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("", "is not the name of a file"),
        ("root", "is not the name of a file"),
        ("missing/a.tar", "missing is not a directory in which you can write"),
        ("main.py", "main.py exists, and is not an image archive"),
        ("root/a.tar", "root goes into the image"),
        ("a.tar.gz", "uncompressed"),
    ],
)
def test_a_bad_path_is_refused_before_the_build(path, message, capsys):
    before = files()
    assert main([*BUILD, path, "--program", "no-such-program"]) == 2
    assert message in capsys.readouterr().err
    assert files() == before


def test_a_truncated_root_is_refused(capsys):
    with tarfile.open("root.tar", "w", format=tarfile.GNU_FORMAT) as tar:
        tar.add("root/server")
    os.truncate("root.tar", tarfile.BLOCKSIZE + 2)
    assert main(["image", "build-rootfs", "mine:1", "root.tar", "--archive", "mine.tar"]) == 1
    assert "root.tar is damaged" in capsys.readouterr().err


def test_a_failed_or_terminated_build_leaves_only_the_previous_archive(tmp_path, monkeypatch):
    assert main([*BUILD, "mine.tar"]) == 0
    before = files()
    assert main([*BUILD, "mine.tar", "--program", "no-such-program"]) == 1
    monkeypatch.setattr(build, "_describe", lambda *_: signal.raise_signal(signal.SIGTERM))
    assert main([*BUILD, "mine.tar"]) == 130
    assert files() == before
    assert not list(tmp_path.glob("cache/builds/*/*"))


def test_a_build_without_a_cluster_suggests_an_archive(capsys):
    assert main(BUILD[:-1]) == 1
    assert "add --archive FILE" in capsys.readouterr().err
