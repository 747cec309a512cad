"""An archive returns exactly the files that were packed, or is refused."""

import errno
import gzip
import io
import os
import stat
import tarfile
from tarfile import BLKTYPE, CHRTYPE, DIRTYPE, FIFOTYPE, LNKTYPE, REGTYPE, SYMTYPE

import pytest

from k8slite.cluster.backup import archive, sparse, trees
from k8slite.cluster.backup.archive import SPARSE_SIZE, BadBackup


def entry(name, type_=REGTYPE, **fields):
    made = tarfile.TarInfo(name)
    for field, value in (fields | {"type": type_}).items():
        setattr(made, field, value)
    return made


BASE = [
    entry(archive.MANIFEST),
    entry("volumes", DIRTYPE),
    entry("volumes/v", DIRTYPE),
    entry("volumes/v/f", size=3),
]
NEW = "volumes/v/new"


def packed(*entries):
    file = io.BytesIO()
    with archive.open_writer(file) as writer:
        for added in entries:
            writer.add(added, io.BytesIO(b"#" * added.size))
    return file.getvalue()


def is_accepted(data):
    try:
        return bool([*archive.entries(io.BytesIO(data))])
    except BadBackup:
        return False


def test_only_entries_that_stay_in_their_directory_are_accepted(monkeypatch):
    monkeypatch.setattr(archive, "FILE_BYTES_MAX", 10)
    monkeypatch.setattr(archive, "FILES_BYTES_MAX", 30)
    safe = [
        entry("objects", size=19),
        entry("pki/a", size=10),
        entry("volumes/v/link", SYMTYPE, linkname="f"),
        entry("volumes/v/hard", LNKTYPE, linkname="volumes/v/f"),
        entry("volumes/v/pipe", FIFOTYPE),
        entry("volumes/v/whiteout", CHRTYPE),
        entry("volumes/" + "x" * 255, uid=2**32 - 1, gid=2**32 - 1),
    ]
    assert is_accepted(packed(*BASE, *safe, entry("config/a", size=1)))
    names = ["pki/..", "pki/.", "pki/a", "pki/b/c", "other", "images", "volumes/" + "x" * 256]
    names += [f"volumes/v/{parent}/x" for parent in ("link", "f", "pipe", "absent")]
    targets = ["pki/a", "volumes/v/link", "volumes/v/absent"]
    for unsafe in [
        *map(entry, names),
        *(entry(NEW, LNKTYPE, linkname=target) for target in targets),
        *(entry(name, SYMTYPE, linkname="f") for name in ("pki/b", "volumes/w")),
        *(entry(NEW, **{field: bad}) for field in ("uid", "gid") for bad in (-1, 2**32)),
        *(entry(NEW, CHRTYPE, **{field: 1}) for field in ("devmajor", "devminor")),
        entry(NEW, BLKTYPE),
        entry(NEW, SYMTYPE),
        entry(NEW, mtime=2**63),
        entry(NEW, pax_headers={SPARSE_SIZE: "-1"}),
        entry("config/a", size=2),
    ]:
        assert not is_accepted(packed(*BASE, *safe, unsafe)), unsafe.get_info()
    for entries in (
        [],
        BASE[1:],
        *([*BASE, entry(name, size=11)] for name in ("pki/a", "config/a")),
    ):
        assert not is_accepted(packed(*entries))


def test_a_changed_or_incomplete_archive_is_refused():
    good = packed(*BASE, entry(NEW, SYMTYPE, linkname="f"))
    plain = gzip.decompress(good)
    header = entry(NEW, SYMTYPE, linkname="f").tobuf()
    changes = [{"mode": 0}, {"uid": 1}, {"gid": 1}, {"linkname": "g"}, {"type_": FIFOTYPE}]
    changes += [{"name": NEW + "er"}, {"pax_headers": {SPARSE_SIZE: "1"}}]
    same = {"name": NEW, "type_": SYMTYPE, "linkname": "f"}
    changed = [plain.replace(header, entry(**same | change).tobuf()) for change in changes]
    end = plain.index(b"SHA256")
    changed += [
        plain.replace(b"###", b"#!#"),
        plain[:end],
        plain + b"x",
        plain[: end + 1024] + header,
    ]
    assert is_accepted(gzip.compress(plain))
    assert not any(is_accepted(gzip.compress(data, 1)) for data in changed)
    assert not any(map(is_accepted, [b"", plain, good[:40], good[:-1], good[:-8] + bytes(8)]))
    assert not is_accepted(good[:10] + b"\xff" + good[11:])


def described(root):
    found = {}
    for path in root.rglob("*"):
        info = path.lstat()
        data = path.read_bytes() if stat.S_ISREG(info.st_mode) else None
        target = path.is_symlink() and path.readlink()
        owner = (info.st_uid, info.st_gid)
        found[path.relative_to(root)] = (
            info.st_mode,
            info.st_nlink,
            info.st_mtime,
            owner,
            data,
            target,
        )
    return found


def copied(source, wanted=bool, owners=True):
    file = io.BytesIO()
    with archive.open_writer(file) as writer:
        writer.add(BASE[0])
        trees.pack(writer, source, wanted)
    copy = source.parent / "copy/volumes"
    copy.mkdir(parents=True)
    trees.unpack(archive.entries(file), copy.parent, owners=owners)
    return copy


@pytest.fixture
def volume(tmp_path):
    (tmp_path / "volumes/v").mkdir(parents=True)
    return tmp_path / "volumes/v"


def test_a_volume_is_restored_with_its_data_links_modes_and_times(volume, monkeypatch):
    monkeypatch.setattr(sparse, "CHUNK_BYTES", 3000)
    (volume / "directory").mkdir(0o750)
    for name, data in {"a": b"1", "b": b"2", "empty": b"", "directory/zeros": bytes(99)}.items():
        (volume / name).write_bytes(data)
    for name in "ab":
        (volume / f"hard-{name}").hardlink_to(volume / name)
    for name, target in {"soft": "a", "dangling": "absent", "loop": "directory"}.items():
        (volume / name).symlink_to(target)
    os.mkfifo(volume / "pipe")
    for name, offsets in {"holes": (0, 40_000), "tail": (94_000,)}.items():
        with (volume / name).open("wb") as file:
            for offset in offsets:
                os.pwrite(file.fileno(), b"abc" * 2000, offset)
            file.truncate(100_000)
    if os.geteuid() == 0:
        os.chown(volume / "a", 12, 34)
    (volume / "a").chmod(0o4711)
    for number, path in enumerate(volume.parent.rglob("*")):
        os.utime(path, (number, number), follow_symlinks=False)
    copy = copied(volume.parent)
    assert described(copy) == described(volume.parent)
    assert (copy / "v/holes").stat().st_blocks <= 2 * (volume / "holes").stat().st_blocks


def test_only_a_files_own_extended_attributes_are_restored(volume, monkeypatch):
    kept = ["user.a b", "security.capability", "system.posix_acl_access"]
    names = [*kept, "user.overlay.origin", "security.selinux", trees.opaque_attribute()]
    written = {}
    monkeypatch.setattr(os, "listxattr", lambda _: names)
    monkeypatch.setattr(os, "getxattr", lambda *_: b"\xff")
    monkeypatch.setattr(os, "setxattr", lambda _, name, data, **__: written.update({name: data}))
    copied(volume.parent)
    assert written == dict.fromkeys(kept, b"\xff") | {trees.opaque_attribute(): b"y"}


def test_a_file_that_vanishes_and_a_socket_do_not_spoil_the_backup(volume):
    def wanted(name):
        (volume.parent / "gone").unlink(missing_ok=True)
        return name != "unwanted"

    for name in ("gone", "unwanted", "z"):
        (volume.parent / name).touch()
    (volume.parent / "link").symlink_to("z")
    (volume.parent / "y").hardlink_to(volume.parent / "z")
    os.mknod(volume / "socket", stat.S_IFSOCK)
    assert sorted(map(str, described(copied(volume.parent, wanted)))) == ["v", "y", "z"]


@pytest.mark.parametrize("extent", [10, 100])
def test_a_file_that_shrinks_while_it_is_read_is_padded(volume, monkeypatch, extent):
    def extents_of(*_):
        os.truncate(volume / "f", 4)
        return [(0, extent)]

    (volume / "f").write_bytes(b"x" * 100)
    monkeypatch.setattr(sparse, "extents_of", extents_of)
    assert (copied(volume.parent) / "v/f").read_bytes() == b"xxxx" + bytes(96)


def test_a_file_that_cannot_be_read_fails_the_backup(volume, monkeypatch):
    def refuse(*_, **__):
        raise PermissionError(13, "denied")

    (volume / "link").symlink_to("f")
    with monkeypatch.context() as patch:
        patch.setattr(os, "readlink", refuse)
        with pytest.raises(PermissionError):
            copied(volume.parent)


def test_a_file_is_saved_whole_if_its_file_system_cannot_find_holes(monkeypatch):
    def seek(fd, offset, whence):
        if whence != os.SEEK_SET:
            raise OSError(errno.EINVAL, "not supported")

    with monkeypatch.context() as patched:
        patched.setattr(os, "lseek", seek)
        assert sparse.extents_of(-1, 100) == [(0, 100)]
