"""Collects files of this machine for an image, where they keep their paths.

Same paths keep `$ORIGIN`, shebangs and the prefixes compiled into programs valid. A path that leads
through symbolic links becomes one link to the real file. Links between the machine's own
directories, such as /lib to /usr/lib, are not copied: they would hide those of the base image.
"""

from __future__ import annotations

import os
import shutil
import stat
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path, PurePosixPath
from typing import Final

import attrs

from k8slite.kubelet.images.elf import interpreter_of, is_elf, libraries_of
from k8slite.kubelet.images.fingerprints import digest_of, fingerprint

LOADED_BY_LIBC: Final = ("libgcc_s.so.1", "libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2")
"""glibc opens these at run time, to end threads and to resolve names."""
SHARED_DIRECTORIES: Final = ("/tmp", "/var/tmp")


class CannotBuild(Exception):
    """Raised when an image cannot be built. The message is shown to users."""


@attrs.define
class HostFiles:
    """Collects the host files to copy into an image.

    `path`, `library_path` and `env` are what the files need in the image's environment.

    `consulted` holds paths that have decided which files there are, also those that do not exist.
    """

    path: list[str] = attrs.field(factory=list)
    library_path: list[str] = attrs.field(factory=list)
    env: dict[str, str] = attrs.field(factory=dict)
    consulted: set[str] = attrs.field(factory=set, kw_only=True)
    _files: set[str] = attrs.field(factory=set)
    _links: dict[str, str] = attrs.field(factory=dict)
    _directories: set[str] = attrs.field(factory=set)
    _trees: set[str] = attrs.field(factory=set)
    _inspected: set[str] = attrs.field(factory=set)
    _libraries: set[str] = attrs.field(factory=set)

    def add_file(self, path: str) -> None:
        """Add a regular file, so that the same absolute path leads to it in the image."""
        real = self._link(path)
        self._files.add(real)

    def add_program(self, path: str) -> None:
        """Add an ELF program with its loader and libraries. Raises CannotBuild."""
        self.add_file(path)
        if loader := interpreter_of(path):
            if not os.path.exists(loader):
                raise CannotBuild(f"{path} needs the loader {loader}, missing on this machine")
            if missing := self._add_libraries(os.path.realpath(path), loader):
                raise CannotBuild(f"{path} needs {', '.join(missing)}, missing on this machine")

    def add_content(self, path: str, loader: str = "") -> None:
        """Add a file or directory of an environment, if it exists.

        Programs come with their libraries, and so do shared objects if there is a `loader`. Missing
        ones are no error: environments contain optional plugins that never load.
        """
        self.consulted.add(path)
        if os.path.isdir(path):
            self.add_tree(path, loader)
        elif os.path.isfile(path):
            self._add_real_file(self._link(path), loader)

    def _add_real_file(self, real: str, loader: str) -> None:
        self._files.add(real)
        is_code = ".so" in os.path.basename(real) or os.access(real, os.X_OK)
        if is_code and real not in self._inspected and is_elf(real):
            loader = interpreter_of(real) or loader
            if os.path.exists(loader):
                self._add_libraries(real, loader)

    def add_tree(
        self, top: str, loader: str = "", skip: Callable[[str], bool] = lambda path: False
    ) -> None:
        """Add a directory, as `add_content` does. `skip` is asked for each path below it."""
        real = self._link(top)
        if real in self._trees:
            return
        self._trees.add(real)
        self._directories.add(real)
        for path in walk(real, skip):
            mode = os.lstat(path).st_mode
            if stat.S_ISREG(mode):
                self._add_real_file(path, loader)
            elif stat.S_ISDIR(mode):
                self._directories.add(path)
            elif not os.path.isdir(path):
                self.add_content(path, loader)
            elif not Path(real).is_relative_to(os.path.realpath(path)):
                self.add_tree(path, loader, skip)

    def _link(self, path: str) -> str:
        """Record the symlinks along `path`, and return its real path."""
        self.consulted.add(path)
        real = os.path.realpath(path)
        parent, name = os.path.split(path)
        for each in (os.path.normpath(path), os.path.join(os.path.realpath(parent), name)):
            if os.path.normpath(each) != real:
                self._links[os.path.normpath(each)] = real
        before, dots, _ = path.partition("/../")
        if dots and os.path.normpath(before) == os.path.realpath(before):
            self._directories.add(os.path.normpath(before))  # `lib/x/../y` needs `lib/x`
        return real

    def _add_libraries(self, path: str, loader: str) -> list[str]:
        """Add a program's shared libraries, and return the names of any that are missing."""
        self._inspected.add(path)
        self.add_file(loader)
        libraries = libraries_of(path, loader)
        for library in set(libraries.found) - self._libraries:
            self._libraries.add(library)
            self.add_file(library)
            self.consulted.add(os.path.dirname(library))
            if os.path.basename(library) == "libc.so.6":
                for name in LOADED_BY_LIBC:
                    if os.path.exists(beside := os.path.join(os.path.dirname(library), name)):
                        self.add_file(beside)
        self.library_path += [d for d in libraries.search_path if d not in self.library_path]
        return libraries.missing

    def _outer_links(self) -> Iterator[tuple[str, str]]:
        """Yield the links that are not below another link."""
        for path, target in sorted(self._links.items()):
            if not any(str(parent) in self._links for parent in PurePosixPath(path).parents):
                yield path, target

    def inputs(self) -> list[str]:
        """Return all paths whose change could change the result of collecting again."""
        return sorted({*self.consulted, *self._files, *self._directories})

    def fingerprint(self, since_ns: int) -> str:
        """Return a digest of what `write` writes, or "" (see `fingerprints.fingerprint`)."""
        directories = sorted(each for each in self._directories if "/__pycache__" not in each)
        files = fingerprint(sorted(self._files), since_ns)
        return files and digest_of(files, directories, sorted(self._links.items()))

    def write(self, tar: tarfile.TarFile) -> None:
        """Write all files, owned by root and world-readable. Raises OSError."""
        links = dict(self._outer_links())
        parents = {os.path.dirname(path) for path in (*self._files, *links, *self._directories)}
        above = {str(each) for path in parents for each in PurePosixPath(path, "x").parents}
        # Other parents stay implicit, because the base image may have links in their place.
        for path in sorted(self._directories | (above & {"/root", *SHARED_DIRECTORIES})):
            entry = tarfile.TarInfo(path[1:] or ".")
            entry.type, entry.mode = (
                tarfile.DIRTYPE,
                0o1777 if path in SHARED_DIRECTORIES else 0o755,
            )
            tar.addfile(entry)
        # Links come first: where the base makes /lib and /usr/lib the same, the file replaces it.
        for path, target in links.items():
            entry = tarfile.TarInfo(path[1:])
            entry.type, entry.linkname, entry.mode = tarfile.SYMTYPE, target, 0o777
            tar.addfile(entry)
        for path in sorted(self._files):
            add_to_tar(tar, path, path[1:])

    def copy_to(self, root: Path) -> None:
        """Copy the files and links into a directory. Raises OSError."""
        for path in self._files:
            (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, root / path[1:])
        for path, target in self._outer_links():
            (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
            (root / path[1:]).unlink(missing_ok=True)
            (root / path[1:]).symlink_to(target)


def walk(top: str, skip: Callable[[str], bool]) -> Iterator[str]:
    """Yield the paths below a directory, in order, without following links. Raises OSError."""
    for name in sorted(os.listdir(top)):
        path = os.path.join(top, name)
        if not skip(path):
            yield path
            if os.path.isdir(path) and not os.path.islink(path):
                yield from walk(path, skip)


def add_to_tar(tar: tarfile.TarFile, source: str, name: str) -> None:
    """Add a file to a tar, owned by root and world-readable regardless of the umask."""
    with open(source, "rb") as file:
        status = os.fstat(file.fileno())
        entry = tarfile.TarInfo(name)
        entry.size = status.st_size
        entry.mtime = int(status.st_mtime)  # Python's bytecode is valid only for the same time
        entry.mode = 0o755 if status.st_mode & stat.S_IXUSR else 0o644
        tar.addfile(entry, file)
