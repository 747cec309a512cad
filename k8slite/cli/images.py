"""`k8slite image load | list | rm`: manage a cluster's images."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any

from humanize import naturalsize

from k8slite.cli import image_build, image_pull
from k8slite.cli.common import add_name, add_output
from k8slite.cli.image_store import open_store
from k8slite.cli.output import CommandFailed, error_message, print_json, print_table
from raftkv.base.cli.parser import UsageError

LOAD = """\
Load images from an archive made by `docker save` or `podman save`, or from an OCI layout (a
directory or a tar file). Tar files may be compressed with gzip, zstd, xz or bzip2.

  k8slite image load app.tar.zst
  docker save app:1 | k8slite image load -
  k8slite image load ./layout --as app:1
"""


def add_commands(commands: Any) -> None:
    parser = commands.add_parser(
        "image",
        help="pull, load, build, list and remove images",
        description="Manage the images of a cluster. All its nodes share them.",
    )
    actions = parser.add_subparsers(metavar="ACTION", required=True)
    load = actions.add_parser(
        "load",
        help="load an image from an archive",
        description=LOAD,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    load.add_argument("path", metavar="PATH", help="a file or directory; - for standard input")
    load.add_argument(
        "--as",
        dest="reference",
        default="",
        metavar="NAME",
        help="the image's name, instead of any in the archive",
    )
    load.set_defaults(run=load_archive)
    image_pull.add_commands(actions)
    image_build.add_commands(actions)
    show = actions.add_parser("list", help="list the images")
    add_output(show)
    show.set_defaults(run=_list)
    remove = actions.add_parser("rm", help="remove an image")
    remove.add_argument("image", metavar="IMAGE", help="image name or ID")
    remove.set_defaults(run=_remove)
    for each in (load, show, remove):
        add_name(each)


def load_archive(arguments: argparse.Namespace, also: str = "") -> int:
    """Run `k8slite image load`. `also` is an additional name for the image."""
    from k8slite.kubelet.images.archive import BadArchive, architecture
    from k8slite.kubelet.images.reference import InvalidReference, parse_reference

    # /dev/stdin cannot be opened if it is a socket, or a pipe of another user.
    is_stdin = arguments.path in ("-", "/dev/stdin")
    if is_stdin and (sys.stdin is None or sys.stdin.isatty()):
        raise UsageError("no archive on standard input; try: docker save X | k8slite image load -")
    try:
        if arguments.reference:
            parse_reference(arguments.reference)
    except InvalidReference as error:
        raise UsageError(f"--as: {error.reason}") from error
    source = sys.stdin.buffer if is_stdin else Path(arguments.path)
    try:
        store = open_store(arguments)
        images = store.load(source, name=arguments.reference, report=_show_layer)
        if also and len(images) == 1:
            images = [store.add_name(images[0], parse_reference(also))]
    except (BadArchive, InvalidReference, OSError) as error:
        words = error.reason if isinstance(error, InvalidReference) else error_message(error)
        words = words.removeprefix(f"{'-' if is_stdin else source}: ")
        where = "standard input" if is_stdin else source
        raise CommandFailed(f"cannot load {where}: {words}") from error
    for image in images:
        print(f"loaded {', '.join(image.names)}")
        if image.architecture != architecture():
            sys.stderr.write(
                f"warning: {image.names[0]} is for linux/{image.architecture}, and this machine is "
                f"linux/{architecture()}. Without an emulator, its containers fail with "
                f'"exec format error". Build or pull it with --platform linux/{architecture()}.\n'
            )
    return 0


def _show_layer(number: int, count: int) -> None:
    if sys.stderr.isatty():
        sys.stderr.write(f"unpacking layer {number} of {count}\n")


def _list(arguments: argparse.Namespace) -> int:
    images = open_store(arguments).images()
    if arguments.output == "json":
        print_json(
            [{"id": i.id, "names": list(i.names), "size_bytes": i.size_bytes} for i in images]
        )
        return 0
    if not images:
        sys.stderr.write("No images; only the built-in busybox (any tag).\n")
        return 0
    rows = [
        (name, image.id[:19], naturalsize(image.size_bytes))
        for image in images
        for name in (image.names or ("<none>",))
    ]
    print_table(("NAME", "ID", "SIZE"), rows)
    return 0


def _remove(arguments: argparse.Namespace) -> int:
    from k8slite.kubelet.images.uses import Uses

    store = open_store(arguments)
    text = arguments.image
    used = Uses(store.directory / "used", "").in_use()
    for image in store.images():
        is_last_name = len(image.names) < 2 or text in (image.id, image.id.removeprefix("sha256:"))
        if image.id in used and is_last_name and store.is_named(image, text):
            raise CommandFailed(f"image {text!r} is in use by a container")
    if not store.remove(text):
        raise CommandFailed(f"there is no image {arguments.image!r}: see `k8slite image list`")
    print(f"removed {arguments.image}")
    return 0
