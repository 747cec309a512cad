"""The commands of `kind` that load images."""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from k8slite.cli.images import load_archive
from k8slite.cli.kind.clusters import DEFAULT_NAME, nodes_of, own_name
from k8slite.cli.output import CommandFailed

PROVIDERS: Final = ("docker", "podman")


def load_archives(arguments: argparse.Namespace) -> None:
    _load(_cluster(arguments), [(path, "") for path in arguments.archives])


def load_images(arguments: argparse.Namespace) -> None:
    """Load images from a container tool into the cluster.

    All are saved first, since loading may enter a user namespace, in which podman fails.
    """
    cluster = _cluster(arguments)
    with tempfile.TemporaryDirectory(prefix="kind-images-") as directory:
        images = list(dict.fromkeys(arguments.images))
        saved = [(f"{directory}/{index}.tar", image) for index, image in enumerate(images)]
        for path, image in saved:
            _save(image, path)
        # Podman saves `app` as `localhost/app`, but pods name it as the user has.
        is_id = re.compile(r"(sha256:)?[0-9a-f]{12,64}|.*@.*").fullmatch
        _load(cluster, [(path, "" if is_id(image) else image) for path, image in saved])


def _cluster(arguments: argparse.Namespace) -> str:
    name = arguments.name or DEFAULT_NAME
    if not (nodes := nodes_of(name)):
        raise CommandFailed(f'no nodes found for cluster "{name}"')
    for node in (node for listed in arguments.nodes for node in listed.split(",")):
        if node not in nodes:
            raise CommandFailed(f'unknown node: "{node}"')
    return own_name(name)


def _save(image: str, path: str) -> None:
    """Export the image from the first container tool that has it."""
    chosen = os.environ.get("KIND_EXPERIMENTAL_PROVIDER")
    wanted = (chosen,) if chosen else PROVIDERS
    answers = []
    for program in filter(shutil.which, wanted):
        Path(path).unlink(missing_ok=True)
        command = [program, "save", "-o", path, image]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if done.returncode == 0:
            return
        answers.append(f"\n  {program}: {done.stderr.decode(errors='replace').strip()}")
    if not answers:
        raise CommandFailed(
            f"{' or '.join(wanted)} is needed to get {image}, but is not installed; an archive "
            "needs neither: kind load image-archive FILE"
        )
    raise CommandFailed(f'image: "{image}" not present locally{"".join(answers)}')


def _load(cluster: str, archives: Sequence[tuple[str, str]]) -> None:
    """Load image archives, each given as its path and an additional image name or ""."""
    with contextlib.redirect_stdout(sys.stderr):  # kind prints no results here
        for path, name in archives:
            load_archive(argparse.Namespace(name=cluster, path=path, reference=""), also=name)
