"""`k8slite image pull | prune`: pull images, and prune the download and build cache."""

from __future__ import annotations

import argparse
import math
import sys
from typing import Any, Final

from humanize import naturalsize

from k8slite.cli.common import add_command, add_name, add_output, existing
from k8slite.cli.image_store import open_store
from k8slite.cli.output import CommandFailed, print_json
from raftkv.base.cli.parser import UsageError, seconds
from raftkv.base.words import pluralize

PULL: Final = """\
Pull an image from its registry. A registry on this machine (localhost:5000/...) needs no TLS. An
interrupted pull continues where it stopped.

Stored logins are tried in this order:
  $XDG_RUNTIME_DIR/containers/auth.json   from `podman login`; $REGISTRY_AUTH_FILE replaces it
  ~/.config/containers/auth.json          $XDG_CONFIG_HOME replaces ~/.config
  $DOCKER_AUTH_CONFIG                     a variable that holds the JSON itself
  ~/.docker/config.json                   from `docker login`; $DOCKER_CONFIG replaces ~/.docker
  ~/.dockercfg                            Docker's former file
"""
PRUNE: Final = """\
Remove downloads and builds from the cache that all your clusters share ($K8SLITE_CACHE, default:
~/.cache/k8slite). Clusters keep their images, and running pulls keep their files.

  k8slite image prune --dry-run            see how large the cache is
  k8slite image prune                      empty it
  k8slite image prune --unused-for 168h    remove what was not used for a week
  k8slite image prune --keep 2G            keep the 2 GB that were used most recently
"""


def add_commands(actions: Any) -> None:
    pull = add_command(actions, "pull", "pull an image from its registry", _pull, PULL)
    pull.add_argument("image", metavar="IMAGE", help="image name with a tag or digest")
    pull.add_argument(
        "--username", default="", help="log in as this user instead of using stored credentials"
    )
    pull.add_argument(
        "--password-stdin", action="store_true", help="read the password from standard input"
    )
    add_name(pull)
    prune = add_command(actions, "prune", "remove cached downloads and builds", _prune, PRUNE)
    add = prune.add_argument
    add(
        "--keep",
        type=_size,
        default=0,
        metavar="SIZE",
        help="keep this much of the most recently used data, such as 2G",
    )
    add(
        "--unused-for",
        type=seconds,
        default=-math.inf,
        metavar="TIME",
        help="keep what was used within this time, such as 24h",
    )
    add("--dry-run", action="store_true", help="only show what would be removed")
    add_output(prune)


def _size(text: str) -> int:
    from k8slite.api.values import quantity

    try:
        if (size := quantity.value(text.removesuffix("B").replace("m", "M"))) >= 0:
            return size
    except ValueError:
        pass
    raise argparse.ArgumentTypeError(f"{text!r} is not a size such as 500M or 2Gi")


def _pull(arguments: argparse.Namespace) -> int:
    from functools import partial

    import trio

    from k8slite.cli.pulling import Bars, credentials_for, credentials_for_others
    from k8slite.cluster.nodes.settings import use_cluster_mirrors
    from k8slite.kubelet.images.cache import user_cache
    from k8slite.kubelet.images.pull import PullFailed, pull
    from k8slite.kubelet.images.reference import InvalidReference, parse_reference
    from raftkv.base.linux.host import TcpNet

    if bool(arguments.username) != arguments.password_stdin:
        raise UsageError("--username and --password-stdin must be given together")
    try:
        reference = parse_reference(arguments.image)
    except InvalidReference as error:
        raise CommandFailed(str(error)) from error
    password = sys.stdin.readline().rstrip("\r\n") if arguments.password_stdin else ""
    credentials = credentials_for(reference.repository, arguments.username, password)
    use_cluster_mirrors(existing(arguments.name).read()[0])
    credentials += credentials_for_others(reference.repository)
    store = open_store(arguments)
    with Bars(sys.stderr) as bars:
        cached = partial(pull, cache=user_cache(), warn=bars.warn)
        try:
            image = trio.run(cached, store, reference, credentials, TcpNet(), bars.show)
        except PullFailed as failure:
            raise CommandFailed(str(failure)) from failure
    print(f"pulled {reference} ({image.digest})")
    return 0


def _prune(arguments: argparse.Namespace) -> int:
    from k8slite.kubelet.images.cache import BlobCache, cache_directory

    directory = cache_directory()
    if directory is None:
        raise CommandFailed(
            "there is no cache because you have no home directory; set K8SLITE_CACHE"
        )
    pruned = BlobCache(directory).prune(
        keep_bytes=arguments.keep, unused_seconds=arguments.unused_for, dry_run=arguments.dry_run
    )
    if arguments.output == "json":
        print_json({"directory": str(directory), "dry_run": arguments.dry_run, **pruned._asdict()})
        return 0
    print(
        f"{'would remove' if arguments.dry_run else 'removed'} {pluralize(pruned.removed, 'file')} "
        f"({naturalsize(pruned.removed_bytes)}) from {directory}, "
        f"leaving {pruned.kept} ({naturalsize(pruned.kept_bytes)})"
    )
    return 0
