"""Images with a container's settings: those that builders are known to make, and random ones."""

from __future__ import annotations

import posixpath
import random
import shutil
import struct
import tarfile
from functools import cache
from pathlib import Path
from typing import Any

import attrs

from k8slite.kubelet.runtime.interface import Security
from tests.k8slite.kubelet.archives import directory, link, member, tar

Member = tuple[tarfile.TarInfo, bytes]

SLEEP = ["/plain/busybox", "sleep", "600"]
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)  # cap_net_raw+ep
ACL = struct.pack("<I", 2) + b"".join(  # user 7 may read and write
    struct.pack("<HHi", *entry)
    for entry in ((1, 7, -1), (2, 6, 7), (4, 5, -1), (0x10, 7, -1), (0x20, 5, -1))
)
PASSWD = b"root:x:0:0::/root:/bin/sh\nweb:x:7:8::/srv:/bin/sh\napp:x:1000:1001::/home/app:\n"
GROUP = b"root:x:0:\nwheel:x:10:root,app\nweb:x:11:web\nextra:x:9:web,app\n"
EMPTY = bytes(1024)


@attrs.frozen
class Case:
    """`layers`: above the base layer. `config`: the image's. `settings`: of `ContainerConfig`.
    `mounted`: where the pod mounts a volume.
    """

    name: str
    layers: list[bytes]
    config: dict[str, Any] = attrs.field(factory=dict)
    settings: dict[str, Any] = attrs.field(factory=dict)
    mounted: tuple[str, ...] = ()
    base: tuple[Member, ...] = ()
    """Further entries of the base layer."""

    def all_layers(self) -> list[bytes]:
        return [tar(*_programs(), *self.base), *self.layers]

    def image_config(self) -> dict[str, Any]:
        return {"Cmd": SLEEP, **self.config}


def xattrs(values: dict[str, bytes]) -> dict[str, str]:
    return {f"SCHILY.xattr.{k}": v.decode("utf-8", "surrogateescape") for k, v in values.items()}


@cache
def _programs() -> tuple[Member, ...]:
    busybox = Path(shutil.which("busybox") or "").read_bytes()
    capable = xattrs({"security.capability": NET_RAW})
    return (
        member("plain/busybox", busybox, mode=0o755),
        member("capable/busybox", busybox, mode=0o755, pax_headers=capable),
        member("etc/passwd", PASSWD),
        member("etc/group", GROUP),
    )


def known_cases() -> list[Case]:
    """Each of these runs under containerd."""
    file, shared = tar(member("f", b"1")), tar(member("app/tool", b"x"))
    data = tar(directory("data", uid=7, mode=0o2770), member("data/seed", b"s", uid=7))
    hardened = Security(
        user=1000, no_new_privileges=True, drop_capabilities=("ALL",), add_capabilities=("NET_RAW",)
    )
    return [
        Case("repeated-layers", [EMPTY, file, EMPTY, tar(member(".wh.f")), file, EMPTY]),
        Case("127-layers", [tar(member(f"f{n}"), member("last", b"%d" % n)) for n in range(126)]),
        Case("above-a-link", [tar(directory("opt/app"), link("app", "opt/app")), shared]),
        Case("above-a-directory", [tar(directory("app", uid=7, mode=0o750)), shared]),
        Case("short-layers", [b"", file[: tarfile.BLOCKSIZE + 1], data[: 3 * tarfile.BLOCKSIZE]]),
        Case(
            "file-below-link", [tar(directory("usr/lib"), link("lib", "usr/lib"), member("lib/x"))]
        ),
        Case(
            "whiteouts-in-the-base",
            [],
            base=(directory("d"), member("d/.wh..wh..opq"), member("d/f"), member("d/.wh.g")),
        ),
        Case(
            "linked-passwd",
            [tar(member("nix/passwd", b"nix:x:30:31::/:\n"), link("etc/passwd", "/nix/passwd"))],
            {"User": "nix"},
        ),
        Case(
            "volumes-in-read-only-root",
            [data],
            {"Volumes": {"/data": {}, "/new/volume": {}}},
            {"security": Security(read_only_root=True)},
        ),
        Case(
            "file-capability", [], {"Cmd": ["/capable/busybox", *SLEEP[1:]]}, {"security": hardened}
        ),
        Case("group-without-user", [], {}, {"security": Security(group=5)}),
    ]


# ---------------------------------------------------------------- random cases

DIRECTORIES = ("a", "b", "c")
FILES = ("f", "g", "h \N{SNOWMAN}", "not-utf-8-\udcff", "long" * 40)
KINDS = {"file": 6, "directory": 6, "link": 2, "hard": 2, "whiteout": 3, "opaque": 1, "special": 1}
"""How often each kind of entry occurs."""
LINKABLE = (tarfile.REGTYPE, tarfile.SYMTYPE, tarfile.FIFOTYPE, tarfile.BLKTYPE)
IDS = (0, 0, 7, 1000, 65534)
FILE_MODES = (0o644, 0o755, 0o600, 0o000, 0o4755, 0o2755, 0o6711, 0o100644)
DIRECTORY_MODES = (0o755, 0o755, 0o700, 0o1777, 0o2775, 0o555, 0o000)
USERS = ("", "", "root", "0", "web", "7", "app", "55", "web:extra", "7:9", "55:56", "0:9", ":9")
CAPABILITIES = ("ALL", "NET_RAW", "CHOWN", "NET_ADMIN", "DAC_OVERRIDE")


def random_case(seed: int) -> Case:
    """containerd refuses some of these."""
    rng = random.Random(seed)
    layers: list[bytes] = []
    for _ in range(rng.randint(1, 6)):
        again = layers and rng.random() < 0.15
        layers.append(rng.choice([*layers, EMPTY, b""]) if again else _layer(rng))
    if rng.random() < 0.4:
        layers.insert(rng.randint(0, len(layers)), _accounts(rng))
    program = rng.choice(["/plain/busybox", "/capable/busybox"])
    config = {
        **rng.choice(
            [
                {"Cmd": [program, "sleep", "600"]},
                {"Entrypoint": [program, "sleep"], "Cmd": ["600"]},
                {"Entrypoint": [""], "Cmd": [program, "sleep", "600"]},
                {"Entrypoint": [program, "sleep", "600"], "Cmd": None},
            ]
        ),
        "User": rng.choice(USERS),
        "WorkingDir": rng.choice(["", "", "/new/dir/", f"/{_directory(rng)}"]),
        "Env": _some(rng, ("A=1", "A=2=3", "A", "B=", "HOSTNAME=x", "HOME=/h", "PATH=/plain"), 3),
        "Volumes": {f"/{_directory(rng)}{rng.choice(['', '/'])}": {} for _ in _some(rng, "ab", 2)},
    }
    security = Security(
        user=rng.choice([None, None, None, 0, 7, 55]),
        group=rng.choice([None, None, None, 0, 9]),
        supplemental_groups=_some(rng, (9, 10, 77), 2),
        read_only_root=rng.random() < 0.3,
        no_new_privileges=rng.random() < 0.5,
        add_capabilities=_some(rng, CAPABILITIES[1:], 2),
        drop_capabilities=_some(rng, CAPABILITIES, 1),
    )
    settings = {"security": security, "env": _some(rng, (("A", "pod"), ("C", "")), 1)}
    mounted = (f"/{_directory(rng)}",) if rng.random() < 0.2 else ()
    return Case(f"seed-{seed}", layers, config, settings, mounted)


def _some(rng: random.Random, choices: Any, most: int) -> tuple[Any, ...]:
    return tuple(rng.sample(choices, rng.randint(0, most)))


def _directory(rng: random.Random) -> str:
    return "/".join(rng.choices(DIRECTORIES, k=rng.choice([1, 1, 2, 2, 3])))


def _layer(rng: random.Random) -> bytes:
    """Few names, so that entries often meet those of this and other layers."""
    members: list[Member] = []
    kinds: dict[str, bytes] = {}
    for _ in range(rng.randint(1, 12)):
        entry = _entry(rng, [path for path, kind in kinds.items() if kind in LINKABLE])
        info = entry[0]
        parent, name = posixpath.split(info.name)
        path = posixpath.join(parent, name.removeprefix(".wh."))
        above = [kind for other, kind in kinds.items() if path.startswith(f"{other}/")]
        is_below_file = any(kind not in (tarfile.DIRTYPE, tarfile.SYMTYPE) for kind in above)
        is_used = any(f"{other}/".startswith(f"{path}/") for other in kinds)
        if is_below_file or (is_used and (name.startswith(".wh.") or info.islnk())):
            continue  # containerd would refuse the layer
        kinds = {k: v for k, v in kinds.items() if info.isdir() or not k.startswith(f"{path}/")}
        kinds[path] = tarfile.CHRTYPE if name.startswith(".wh.") else info.type
        info.name = rng.choice(["", "", "./", "/", "x/../"]) + info.name
        members.append(entry)
    if rng.random() < 0.2:
        members.insert(0, directory(".", mode=0o700, uid=7))
    return tar(*members)


def _entry(rng: random.Random, files: list[str]) -> Member:
    parent = rng.choice(["", _directory(rng), _directory(rng)])
    path = posixpath.join(parent, rng.choice(FILES if rng.random() < 0.9 else DIRECTORIES))
    fields: dict[str, Any] = {
        "uid": rng.choice(IDS),
        "gid": rng.choice(IDS),
        "uname": rng.choice(["", "root", "nobody"]),
        "mode": rng.choice(FILE_MODES),
        "mtime": rng.choice([0, -5, 1_700_000_000, 1_700_000_000.5]),
    }
    attributes = {"user.a": b"\xff\0\n=", "user.b": b"", "trusted.c": b"1"}
    attributes |= {"system.posix_acl_access": ACL, "security.capability": NET_RAW}
    kind = rng.choices(list(KINDS), list(KINDS.values()))[0]
    if kind == "directory":
        attributes |= {"system.posix_acl_default": ACL, "trusted.overlay.opaque": b"y"}
        del attributes["security.capability"]
    if kind in ("file", "directory") and rng.random() < 0.3:
        fields["pax_headers"] = xattrs(dict(_some(rng, sorted(attributes.items()), 2)))
    if kind == "directory":
        return directory(_directory(rng), **{**fields, "mode": rng.choice(DIRECTORY_MODES)})
    if kind == "link":
        path = rng.choice([path, _directory(rng)])
        target = rng.choice(["/", "../", "../../../../", "/other/"]) + _directory(rng)
        return member(path, type=tarfile.SYMTYPE, linkname=target, **fields)
    if kind == "hard" and files:
        return member(path, type=tarfile.LNKTYPE, linkname=rng.choice(files), **fields)
    if kind == "whiteout":
        return member(posixpath.join(parent, ".wh." + rng.choice([*FILES[:2], *DIRECTORIES])))
    if kind == "opaque":
        return member(f"{_directory(rng)}/.wh..wh..opq")
    if kind == "special":
        special = rng.choice([tarfile.FIFOTYPE, tarfile.CHRTYPE, tarfile.BLKTYPE])
        return member(path, type=special, devmajor=240, devminor=rng.randint(0, 3), **fields)
    return member(path, rng.randbytes(rng.choice([0, 5, 700])), **fields)


def _accounts(rng: random.Random) -> bytes:
    """A layer that changes /etc/passwd or /etc/group."""
    odd = b"\nweb:x:17:18::/:\r\nweb:x:7:8::/:\n55:x:3:4::/:\nroot:x:0:5::/:\n app:x:55:6"
    return tar(
        *rng.choice(
            [
                [member("etc/.wh.passwd")],
                [member("etc/.wh.group")],
                [member("etc/.wh..wh..opq"), member("etc/passwd", PASSWD)],
                [member("etc/passwd", odd)],
                [member("etc/group", b"# groups\n\nshort:x:4\nadm:x:5:root,web\r\nroot:x:6:root")],
                [member("real/passwd", odd), link("etc/passwd", "../../real/passwd")],
                [member("real/passwd", odd), member("real/group", GROUP), link("etc", "/real")],
                [link("etc/group", "/nothing")],
            ]
        )
    )
