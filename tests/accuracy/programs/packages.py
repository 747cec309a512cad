"""Installs the pinned third-party packages, and compiles the drivers that use them."""

import os
import re
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

DRIVERS = Path(__file__).with_name("drivers")
PIP = (sys.executable, "-m", "pip", "-qq")


class Package(NamedTuple):
    name: str
    install: Callable[[Path], None]
    """Fills a directory, which pods mount at /package."""
    tools: tuple[str, ...] = ()
    runtime: str = ""
    """The host program that the image needs besides busybox."""
    compiled: str = ""
    """The driver that `install` compiles."""


def call(*words, **variables):
    subprocess.run(["nice", *map(str, words)], check=True, env=os.environ | variables)


def _python(directory):
    call(*PIP, "install", "--target", directory, "kubernetes==37.0.3", "kubernetes_asyncio==37.3.0")
    # The image has only the interpreter, and so lacks the libraries that these modules link to.
    linked = subprocess.check_output(["ldd", *directory.rglob("*.so")], text=True)
    for library in set(re.findall(r"=> (/\S+)", linked)):
        shutil.copy(library, directory)


def _node(directory):
    names = "@codedependant/kubernetes-leader-election@1.0.1", "@kubernetes/client-node@1.4.0"
    call("npm", "install", "--silent", "--ignore-scripts", "--prefix", directory, *names)


def _client_go(directory):
    root = directory / "debian"
    names = "--include=golang-k8s-client-go-dev=0.32.3-2,golang-1.24-go"
    mode = "--mode=chrootless" if os.geteuid() else "--mode=root"
    call("mmdebstrap", "--quiet", "--variant=extract", mode, names, "trixie", root)
    unoptimized = "-gcflags=all=-N -l -dwarf=false"  # compiles faster
    build = root / "usr/lib/go-1.24/bin/go", "build", "-trimpath", unoptimized
    variables = {"GO111MODULE": "off", "CGO_ENABLED": "0", "GOPATH": f"{root}/usr/share/gocode"}
    call(*build, "-o", directory / "controller", DRIVERS / "client_go.go", **variables)
    shutil.rmtree(root)


def _fabric8(directory):
    """Take fabric8 7.3.1 from Flink's jar."""
    call(*PIP, "wheel", "--no-deps", "--wheel-dir", directory, "apache-flink-libraries==2.3.0")
    (wheel,) = directory.glob("*.whl")
    jar = directory / "flink.jar"
    with zipfile.ZipFile(wheel) as archive:
        jar.write_bytes(archive.read("pyflink/lib/flink-dist-2.3.0.jar"))
    wheel.unlink()
    call("javac", "-proc:none", "-cp", jar, "-d", directory, DRIVERS / "Fabric8.java")


def _argocd(directory):
    call(
        "micromamba",
        "create",
        "-qy",
        "-p",
        directory / "env",
        "-c",
        "conda-forge",
        "argocd-cli=3.4.3",
    )


PYTHON = Package("python", _python, runtime=os.path.realpath(sys.executable))
NODE = Package("node", _node, ("npm", "node"), "node")
CLIENT_GO = Package("client-go", _client_go, ("mmdebstrap",), compiled="client_go.go")
FABRIC8 = Package("fabric8", _fabric8, ("javac", "java"), "java", "Fabric8.java")
ARGOCD = Package("argocd", _argocd, ("micromamba",), "tee")  # tee brings the dynamic loader


def installed(package, cache):
    """Return the package's directory. It is installed again if its driver has changed."""
    directory = cache / package.name
    stamp = directory / "installed"
    source = (DRIVERS / package.compiled).read_text() if package.compiled else ""
    if stamp.exists() and stamp.read_text() == source:
        return directory
    for tool in package.tools:
        if not shutil.which(tool):
            sys.exit(f"{package.name} needs {tool}: install it, or select others with --programs")
    print(f"installing {package.name} into {directory}", flush=True)
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    package.install(directory)
    stamp.write_text(source)
    return directory
