"""Builds the image of examples/container, on a base from mmdebstrap instead of a registry."""

import shutil
import tempfile
from pathlib import Path

from tests.machines.debian import ROOT, bootstrap, cached, run, write

AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"


def _build_base(root):
    bootstrap("trixie", root, "--variant=minbase")
    # Behind a proxy, pip must trust what this machine trusts.
    shutil.copy(AUTHORITIES, root / "etc/pip.crt")
    write(root / "etc/pip.conf", "[global]\ncert = /etc/pip.crt\n")


def build_image(archive):
    """Write the image `k8slite` as an archive for `docker load`."""
    base = cached("container-base", Path(AUTHORITIES).read_text(), _build_base)
    with tempfile.TemporaryDirectory(dir=base.parents[1]) as storage:
        places = (f"--root={storage}/root", f"--runroot={storage}/run", "--storage-driver=vfs")
        buildah = ("unshare", "--mount", "buildah", *places)
        container = run(*buildah, "from", "scratch").strip()
        run(*buildah, "add", container, base, "/")
        run(*buildah, "commit", container, "localhost/base")
        options = ("--isolation=chroot", "--pull-never", "--build-arg=BASE=localhost/base")
        run(
            *buildah,
            "build",
            *options,
            "-t",
            "built",
            "-f",
            "examples/container/Dockerfile",
            ".",
            cwd=ROOT,
        )
        run(*buildah, "push", "built", f"docker-archive:{archive}:k8slite:latest")
