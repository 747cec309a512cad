"""A pull from Debian's docker-registry, the reference implementation."""

from __future__ import annotations

import base64
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.pull import PullFailed, pull
from k8slite.kubelet.images.reference import parse_reference
from k8slite.kubelet.images.store import ImageStore, StoredImage
from raftkv.base.linux.host import TcpNet
from raftkv.base.tls import unverified_context
from tests.certificates import Authority
from tests.k8slite.kubelet.archives import digest, directory, member, oci_files, tar
from tests.ports import free_port

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
CONFIG = """\
version: 0.1
storage: {{filesystem: {{rootdirectory: {root}}}}}
http: {{addr: "127.0.0.1:{port}"{tls}}}
log: {{level: error, accesslog: {{disabled: true}}}}
"""
PASSWORDS = "ann:$2b$04$T1sOxvhKx9ltfLqoJVjFwekPoMiza1qTdOM5SIcAmUwd8uefF5yKy\n"
"""The password is `secret`. The registry reads only bcrypt."""
TLS = ', tls: {{certificate: "{1}", key: "{2}"}}'


@pytest.fixture(params=["http", "https"])
def registry(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """The URL of a registry. With TLS, it also wants a password."""
    port, is_secure = free_port(), request.param == "https"
    files = Authority(tmp_path / "pki").files("registry")
    tls = TLS.format(*files) if is_secure else ""
    text = CONFIG.format(root=tmp_path / "registry", port=port, tls=tls)
    (tmp_path / "passwords").write_text(PASSWORDS)
    if is_secure:
        text += f"auth: {{htpasswd: {{realm: here, path: {tmp_path}/passwords}}}}\n"
    config = tmp_path / "registry.yml"
    config.write_text(text)
    log = (tmp_path / "registry.log").open("w")
    with (
        log,
        subprocess.Popen(
            ["docker-registry", "serve", str(config)], stdout=log, stderr=subprocess.STDOUT
        ) as process,
    ):
        try:
            url = f"{request.param}://127.0.0.1:{port}"
            _wait(f"{url}/v2/")
            yield url
        finally:
            process.terminate()


def _wait(url: str) -> None:
    deadline = time.monotonic() + 20
    while True:
        try:
            send("GET", url)
            return
        except OSError:
            assert time.monotonic() < deadline, "the registry does not start"
            time.sleep(0.05)


def send(method: str, url: str, body: bytes = b"", kind: str = "") -> str:
    headers = {"Content-Type": kind or "application/octet-stream"}
    headers["Authorization"] = f"Basic {base64.b64encode(b'ann:secret').decode()}"
    asked = urllib.request.Request(url, body, headers, method=method)
    with urllib.request.urlopen(asked, timeout=10, context=unverified_context()) as answer:
        location: str = answer.headers.get("Location", "")
        return location


def push(
    registry: str, repository: str, tag: str, files: dict[str, bytes], manifest: bytes
) -> None:
    base = f"{registry}/v2/{repository}"
    for path, data in files.items():
        if path.startswith("blobs/") and data != manifest:
            where = send("POST", f"{base}/blobs/uploads/")
            send("PUT", f"{where}&digest={digest(data)}", data)
    send("PUT", f"{base}/manifests/{tag}", manifest, MANIFEST)


@pytest.mark.tool("docker-registry")
async def test_pull_from_a_real_registry(
    registry: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    layers = [tar(directory("etc"), member("etc/name", b"lower")), tar(member("more", b"x" * 9999))]
    files = oci_files(layers, Cmd=["run"])
    [manifest] = [data for data in files.values() if b'"layers": [{' in data]
    push(registry, "team/app", "1", files, manifest)
    store, domain = ImageStore(tmp_path / "store"), registry.partition("://")[2]
    # An address in hosts.toml has its certificate verified, also on loopback.
    hosts = tmp_path / "hosts" / domain / "hosts.toml"
    hosts.parent.mkdir(parents=True)
    monkeypatch.setenv("K8SLITE_REGISTRY_CONFIG", str(tmp_path / "hosts"))

    async def fetch(name: str, *credentials: Credential) -> StoredImage:
        with trio.fail_after(30):
            return await pull(store, parse_reference(f"{domain}/{name}"), credentials, TcpNet())

    wrong, right = Credential("ann", "guess"), Credential("ann", "secret")
    if registry.startswith("https:"):
        hosts.write_text(f'server = "{registry}"')
        with pytest.raises(PullFailed, match="is not trusted"):
            await fetch("team/app:1", right)
        hosts.write_text(f'server = "{registry}"\nca = "{tmp_path}/pki/ca.pem"')
        for credentials in ((), (wrong,)):
            with pytest.raises(PullFailed, match="pull access denied"):
                await fetch("team/app:1", *credentials)
    for name in ("team/app:1", f"team/app@{digest(manifest)}"):
        image = await fetch(name, wrong, right)
        assert (image.digest, image.config.command) == (digest(manifest), ("run",))
    with pytest.raises(PullFailed, match="404 MANIFEST_UNKNOWN"):
        await fetch("team/app:2", right)
