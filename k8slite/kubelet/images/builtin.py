"""The built-in image, made from the host's busybox, so that simple pods run without a registry.

Creates one layer: `bin/busybox` with a link for each applet, its libraries if it has any, and a
minimal root file system. If busybox is not installed, `bin` contains small Python scripts for the
applets used in the examples. Then only the `process` runtime can use it, with the host's shell.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import attrs

from k8slite.kubelet.images.elf import interpreter_of, is_elf, libraries_of
from k8slite.kubelet.images.host_files import HostFiles
from k8slite.kubelet.images.stand_ins import ADDED, ORIGINAL, SCRIPTS, SIGNS, rename

FILES = {
    "etc/passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/home:/bin/false\n",
    "etc/group": "root:x:0:\nnogroup:x:65534:\n",
    "etc/nsswitch.conf": "hosts: files dns\n",
}
DIRECTORIES = ("dev", "etc", "home", "proc", "root", "sys", "tmp", "usr/bin", "var/www", "var/run")
MODES = {"tmp": 0o1777, "root": 0o700}

SHIM = """#!{python} -IS
# stands in for busybox {applet}
import sys
sys.path.append({directory!r})
import applets
sys.exit(applets.APPLETS[{applet!r}](sys.argv[1:]))
"""
SHIMMED = ("httpd", "sleep", "wget", "true", "false", "hostname", "nc")


@attrs.frozen
class BuiltinLayer:
    """The layer of the built-in image.

    `is_root` says whether it is a complete root file system, not only programs for processes.
    """

    path: Path
    digest: str
    size_bytes: int
    is_root: bool


def _path() -> str:
    return os.environ.get("PATH", "")


def find_busybox() -> Path | None:
    found = shutil.which("busybox", path=f"{_path()}:/bin:/usr/bin:/sbin")
    return None if found is None else Path(found).resolve()


def is_static(program: Path) -> bool:
    """Return whether an ELF file is statically linked, and so runs without libraries."""
    return is_elf(program) and not interpreter_of(program)


def make_builtin(layers: Path, temporary: Path, *, busybox: Path | None = None) -> BuiltinLayer:
    """Create the built-in layer unless it exists. Tests can pass the path of `busybox`."""
    program = busybox or find_busybox()
    if program is None:
        version = b"shims 1 " + sys.executable.encode()
        return _make_layer(layers, temporary, version, _make_shims, is_root=False)
    version = (b"busybox 3 " if is_static(program) else b"dynamic 1 ") + program.read_bytes()
    return _make_layer(layers, temporary, version, lambda root: _make_root(root, program))


def make_base(layers: Path, temporary: Path) -> BuiltinLayer:
    """Return a root file system with at least `sh` and `sleep`, for `pause` and for built images.

    That is the busybox layer, or else one with the host's own two programs.
    """
    if find_busybox() is not None:
        return make_builtin(layers, temporary)
    found = {name: shutil.which(name, path=f"/usr/bin:/bin:{_path()}") for name in ("sh", "sleep")}
    programs = {name: Path(path) for name, path in found.items() if path}

    def fill(root: Path) -> None:
        _make_skeleton(root)
        for name, program in programs.items():
            _copy_program(program, root, name)

    version = b"shell 1 " + b"".join(program.read_bytes() for program in programs.values())
    return _make_layer(layers, temporary, version, fill)


def _make_layer(
    layers: Path,
    temporary: Path,
    version: bytes,
    fill: Callable[[Path], None],
    *,
    is_root: bool = True,
) -> BuiltinLayer:
    digest = hashlib.sha256(version).hexdigest()
    path = layers / f"builtin-{digest[:16]}"
    if not path.exists():
        making = Path(tempfile.mkdtemp(dir=temporary))
        try:
            (making / "bin").mkdir()
            fill(making)
            _set_modes(making)
            making.rename(path)
        except OSError:
            shutil.rmtree(making, ignore_errors=True)
            if not path.exists():
                raise
    size = sum(f.stat().st_size for f in (path / "bin").iterdir() if not f.is_symlink())
    return BuiltinLayer(path, digest, size, is_root)


def _set_modes(root: Path) -> None:
    """Make the layer independent of the umask."""
    for path in (root, *root.rglob("*")):
        if not path.is_symlink():
            usual = 0o755 if path.stat().st_mode & 0o100 else 0o644
            path.chmod(MODES.get(str(path.relative_to(root)), usual))


def _make_skeleton(root: Path) -> None:
    for name in DIRECTORIES:
        (root / name).mkdir(parents=True, exist_ok=True)
    for name, text in FILES.items():
        (root / name).write_text(text)


def _copy_program(program: Path, root: Path, name: str) -> Path:
    """Copy a program to /bin, and its libraries to where they are on the host."""
    copy = root / "bin" / name
    shutil.copyfile(program, copy)
    copy.chmod(0o755)
    libraries = HostFiles()
    if loader := interpreter_of(program):
        for path in (loader, *libraries_of(str(program.resolve()), loader).found):
            libraries.add_file(path)
    libraries.copy_to(root)
    return copy


def _make_root(root: Path, program: Path) -> None:
    _make_skeleton(root)
    copy = _copy_program(program, root, "busybox")
    applets = _ask(copy, "--list").decode().split()
    lacking = [
        name
        for name, sign in SIGNS.items()
        if name in applets and sign not in _ask(copy, name, "--help")
    ]
    renamed = rename(copy.read_bytes(), applets, lacking)
    if renamed is not None:
        (root / ORIGINAL).parent.mkdir(exist_ok=True)
        shutil.copy(copy, root / ORIGINAL)
        copy.write_bytes(renamed)
        for applet in lacking:
            _write_program(root / "bin" / applet, SCRIPTS[applet])
    for applet, script in ADDED.items():
        if applet not in applets:
            _write_program(root / "bin" / applet, script)
    for applet in applets:
        if applet != "busybox" and "/" not in applet:
            with contextlib.suppress(FileExistsError):
                (root / "bin" / applet).symlink_to("busybox")
    for applet in ("env", "sh"):
        (root / "usr/bin" / applet).symlink_to("../../bin/busybox")


def _write_program(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)


def _ask(busybox: Path, *words: str) -> bytes:
    asked = subprocess.run([busybox, *words], capture_output=True, check=False)
    return asked.stdout + asked.stderr


def _make_shims(root: Path) -> None:
    home = str(Path(__file__).parent)
    for applet in SHIMMED:
        file = root / "bin" / applet
        file.write_text(SHIM.format(python=sys.executable, applet=applet, directory=home))
        file.chmod(0o755)
