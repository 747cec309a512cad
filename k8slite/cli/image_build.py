"""`k8slite image build-rootfs | build-python`: build images from local files."""

from __future__ import annotations

import argparse
import contextlib
import shlex
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final

from humanize import naturalsize

from k8slite.cli.common import DEFAULT_NAME, add_command, existing
from k8slite.cli.image_store import open_store
from k8slite.cli.output import CommandFailed, error_message
from raftkv.base.cli.parser import UsageError, check_writable

if TYPE_CHECKING:
    from k8slite.kubelet.images.build import Recipe

ROOTFS: Final = """\
Build an image from a root directory or tar file, from programs installed on the host, or both.
Without a root directory, programs are added to the built-in busybox. They come with their
libraries, interpreters, Java runtimes and conda or virtual environments, and are on its PATH.

  k8slite image build-rootfs mine:1 ./rootfs --entrypoint /bin/server
  k8slite image build-rootfs tools:1 --program openssl --program curl
  k8slite image build-rootfs redis:1 --program ~/envs/redis/bin/redis-server
  k8slite image build-rootfs web:1 --program nginx --archive web.tar
"""
PYTHON: Final = """\
Build an image of a Python program, with its interpreter and the packages that it uses.

A script is copied to /app with the modules beside it that it imports. A directory is copied there
without hidden files and environments; its __main__.py, main.py or app.py is run. The image gets
the packages that the program imports or names, with their dependencies, plugins and drivers.

  k8slite image build-python hello:1 hello.py
  k8slite image build-python hello:1 hello.py --archive hello.tar
  k8slite image build-python shop:1 ./shop --python ~/envs/shop --module shop.server
  k8slite image build-python operator:1 handlers.py --entrypoint "kopf run -A handlers.py"
"""
STDOUT: Final = ("-", "/dev/stdout")
COMPRESSED: Final = (".gz", ".tgz", ".zst", ".xz", ".bz2")


def add_commands(actions: Any) -> None:
    words = "build an image from a directory or from host programs"
    rootfs = add_command(actions, "build-rootfs", words, _build_rootfs, ROOTFS)
    words = "build an image of a Python program and its environment"
    python = add_command(actions, "build-python", words, _build_python, PYTHON)
    for parser in (rootfs, python):
        parser.add_argument("image", metavar="IMAGE", help="image name and tag")
    rootfs.add_argument(
        "root", metavar="PATH", nargs="?", type=Path, help="a directory or tar file"
    )
    add = python.add_argument
    add("source", metavar="PATH", nargs="?", type=Path, help="a script or a directory")
    add(
        "--python",
        default="",
        metavar="PATH",
        help="an interpreter, or a virtual or conda environment (default: the active virtual "
        "environment, .venv or venv beside the source, the active conda environment, python3)",
    )
    add("-m", "--module", default="", metavar="NAME", help="run this module, as python -m does")
    add("--all-packages", action="store_true", help="include every package in the environment")
    only = "include only this Python package and its dependencies (repeatable)"
    also = "include this package in addition to the detected ones (repeatable)"
    for parser, package in ((rootfs, only), (python, also)):
        _add_settings(parser, package)
        _add_destination(parser)


def _add_destination(parser: argparse.ArgumentParser) -> None:
    add = parser.add_mutually_exclusive_group().add_argument
    add("--name", default=DEFAULT_NAME, help="name of the cluster (default: %(default)s)")
    words = (
        "write the image to this tar file, or - for standard output, instead of into a cluster; "
        "`image load` and --load-image read it"
    )
    add("--archive", metavar="FILE", help=words)


def _add_settings(parser: argparse.ArgumentParser, package: str) -> None:
    add = parser.add_argument
    program = "a program to include, by name or path (repeatable)"
    add("--program", action="append", default=[], metavar="NAME", help=program)
    include = "a host file or directory to include at the same path (repeatable)"
    add("--include", action="append", default=[], metavar="PATH", help=include)
    add("--package", action="append", default=[], metavar="NAME[EXTRAS]", help=package)
    add(
        "--entrypoint", type=_words, default=(), metavar="WORDS", help="command that containers run"
    )
    add(
        "--cmd",
        type=_words,
        default=(),
        metavar="WORDS",
        help="default arguments for the entrypoint",
    )
    variable = "an environment variable (repeatable)"
    add("--env", action="append", type=_variable, default=[], metavar="NAME=VALUE", help=variable)
    add("--workdir", default="", metavar="DIR", help="working directory of containers")
    add("--user", default="", metavar="USER[:GROUP]", help="user that containers run as")


def _words(text: str) -> tuple[str, ...]:
    try:
        return tuple(shlex.split(text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r}: {str(error).lower()}") from None


def _variable(text: str) -> str:
    if "=" not in text or text.startswith("="):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE")
    return text


def _recipe(arguments: argparse.Namespace, root: Path | None = None) -> Recipe:
    from k8slite.kubelet.images.build import Recipe

    return Recipe(
        root=root,
        programs=tuple(arguments.program),
        includes=tuple(arguments.include),
        packages=tuple(arguments.package),
        entrypoint=arguments.entrypoint,
        command=arguments.cmd,
        env=tuple(arguments.env),
        workdir=arguments.workdir,
        user=arguments.user,
    )


def _build_rootfs(arguments: argparse.Namespace) -> int:
    if arguments.root is None and not arguments.program and not arguments.include:
        raise UsageError("either a PATH or a --program is needed")
    _check_exists(arguments.root)
    recipe = _recipe(arguments, arguments.root)
    _check_destination(arguments, recipe)
    return _build(arguments, recipe)


def _build_python(arguments: argparse.Namespace) -> int:
    from k8slite.kubelet.images.python_app import find_python, python_recipe

    if arguments.source is None and not arguments.module and not arguments.entrypoint:
        raise UsageError("a PATH, a --module or an --entrypoint is needed")
    if arguments.module and arguments.entrypoint:
        raise UsageError("--module and --entrypoint both say what to run: give only one")
    if arguments.all_packages and arguments.package:
        raise UsageError("--all-packages includes every --package: give only one of them")
    _check_exists(arguments.source)
    _check_destination(arguments, _recipe(arguments))
    with _explained(arguments.image):
        python = find_python(arguments.python, arguments.source)
        program = (python, arguments.source, arguments.module)
        recipe = python_recipe(_recipe(arguments), *program, all_packages=arguments.all_packages)
    sys.stderr.write(f"using the environment of {python}\n")
    return _build(arguments, recipe)


def _check_exists(path: Path | None) -> None:
    if path is not None and not path.exists():
        raise CommandFailed(f"{path} does not exist")


def _check_destination(arguments: argparse.Namespace, recipe: Recipe) -> None:
    """Fail before the slow part if the image has nowhere to go."""
    if arguments.archive is not None:
        _check_archive(arguments.archive, recipe)
        return
    try:
        existing(arguments.name)
    except CommandFailed as error:
        raise CommandFailed(f"{error}. To build without a cluster, add --archive FILE") from None


def _check_archive(file: str, recipe: Recipe) -> None:
    from k8slite.kubelet.images.build_archive import check_target
    from k8slite.kubelet.images.host_files import CannotBuild

    if file in STDOUT:
        if sys.stdout.isatty():
            raise UsageError("--archive: standard output is a terminal: give a file, or add a pipe")
        return
    if file.endswith(COMPRESSED):
        raise UsageError(
            "--archive writes an uncompressed tar file: "
            "name it .tar, or pipe `--archive -` to a compressor"
        )
    try:
        check_writable(file)
        check_target(Path(file), recipe)
    except (ValueError, CannotBuild, OSError) as error:
        raise UsageError(f"--archive: {error_message(error)}") from None


def _report(step: str) -> None:
    if sys.stderr.isatty():
        sys.stderr.write(f"{step}...\n")


def _note(sentence: str) -> None:
    sys.stderr.write(f"note: {sentence}\n")


def _build(arguments: argparse.Namespace, recipe: Recipe) -> int:
    with _explained(arguments.image):
        if arguments.archive is None:
            _build_into_cluster(arguments, recipe)
        else:
            _build_into_archive(arguments.image, recipe, arguments.archive)
    return 0


def _build_into_cluster(arguments: argparse.Namespace, recipe: Recipe) -> None:
    from k8slite.kubelet.images.build import build
    from k8slite.kubelet.images.cache import BYTES_MAX, user_cache

    store = open_store(arguments)
    cache = user_cache()
    builds = cache.builds if cache else None
    image = build(store, arguments.image, recipe, _report, cache=builds, note=_note)
    if cache:
        cache.prune(keep_bytes=BYTES_MAX)
    print(f"built {', '.join(image.names)} ({naturalsize(image.size_bytes)})")


def _build_into_archive(image: str, recipe: Recipe, file: str) -> None:
    from k8slite.kubelet.images.build_archive import build_archive, open_target, without_file
    from k8slite.kubelet.images.cache import user_cache
    from k8slite.kubelet.images.reference import parse_reference

    name = str(parse_reference(image))
    cache = user_cache()
    builds = cache.builds if cache else None
    with contextlib.ExitStack() as stack:
        # A cancelled CI job sends SIGTERM, which must also remove the partial file.
        handler = signal.signal(signal.SIGTERM, signal.default_int_handler)
        stack.callback(signal.signal, signal.SIGTERM, handler)
        stream: IO[bytes] = sys.stdout.buffer
        if file not in STDOUT:
            recipe = without_file(recipe, Path(file))
            stream = stack.enter_context(open_target(Path(file)))
        size = build_archive(stream, name, recipe, _report, cache=builds, note=_note)
    built = f"built {name} ({naturalsize(size)})"
    if file in STDOUT:
        sys.stderr.write(f"{built}\n")
    else:
        print(f"{built} into {file}")


@contextlib.contextmanager
def _explained(image: str) -> Iterator[None]:
    from k8slite.kubelet.images.archive import BadArchive
    from k8slite.kubelet.images.host_files import CannotBuild
    from k8slite.kubelet.images.reference import InvalidReference

    try:
        yield
    except (CannotBuild, BadArchive, InvalidReference, OSError) as error:
        raise CommandFailed(f"cannot build {image}: {error_message(error)}") from error
