"""Mirrors, private CAs and credentials in combination, and the advice that pull errors give."""

import json
import os
import re
import shutil
import socket
import ssl
import tomllib
from pathlib import Path

import pytest
import trio

from k8slite.cli.pulling import credentials_for, credentials_for_others
from k8slite.cluster.nodes.settings import use_mirrors
from k8slite.cluster.spec import ClusterSpec
from k8slite.kubelet.images import mirrors
from k8slite.kubelet.images.containerd_hosts import format_hosts
from k8slite.kubelet.images.pull import QUICK, PullFailed, pull
from k8slite.kubelet.images.reference import parse_reference
from k8slite.kubelet.images.store import ImageStore
from raftkv.base.host import Address
from raftkv.base.linux.host import TcpNet
from tests.certificates import Authority
from tests.k8slite.kubelet.registry import open_registry
from tests.k8slite.kubelet.test_pull import HOSTS, LOWER


class LocalNet(TcpNet):
    """Resolves `served.test` to the test's server, and refuses every other remote host."""

    async def open_stream(self, address):
        if address.host not in ("served.test", "localhost", "127.0.0.1"):
            raise OSError(socket.EAI_NONAME, "no such host")
        return await super().open_stream(Address("127.0.0.1", address.port))


@pytest.fixture(autouse=True)
def _own_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("DOCKER_CONFIG", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, str(tmp_path / name))
    for name in ("K8SLITE_OFFLINE", "REGISTRY_AUTH_FILE", mirrors.CLUSTER_MIRRORS):
        monkeypatch.setenv(name, "")
    monkeypatch.setenv("K8SLITE_REGISTRY_CONFIG", str(tmp_path / "certs.d"))
    monkeypatch.setenv("NO_PROXY", "*")
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)  # Loading the system's CAs is slow.
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")


def write(path, text):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)
    Path(path).chmod(0o755)


def server_tls(authority):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.files("registry")[1:])
    return context


def fetch(domain):
    repository = f"{domain}/team/app"
    credentials = credentials_for(repository, "", "") + credentials_for_others(repository)
    store, reference = ImageStore(Path.cwd() / "store"), parse_reference(f"{repository}:1")
    return trio.run(lambda: pull(store, reference, credentials, LocalNet(), patience=QUICK)).digest


def advised(domain, pattern):
    """Expect a pull to fail, and return the groups that the pattern finds in its error."""
    with pytest.raises(PullFailed, match=pattern) as failure:
        fetch(domain)
    return re.search(pattern, str(failure.value)).groups()


def flag(text):
    use_mirrors(ClusterSpec(registry_mirrors=text), Path("unused"))


def configure(route, host):
    """Lead pulls to `host` in one of the possible ways, and return the registry in image names."""
    entry = f'[host."https://{host}"]'
    match route:
        case "flag":
            flag(f"origin.test=https://{host}")
        case "flag for all":
            flag(f"*={host}")
        case "file":
            write("certs.d/origin.test/hosts.toml", entry)
        case "default file":
            write("certs.d/_default/hosts.toml", entry)
        case "server":
            write("certs.d/origin.test/hosts.toml", f'server = "https://{host}"')
        case "lists itself":
            text = f'server = "https://down.test"\n{entry}'
            write(f"certs.d/{host.replace(':', '_')}_/hosts.toml", text)
            return host
        case "mirror is down":
            flag(f"{host}=https://down.test")
            return host
        case "direct":
            return host
    return "origin.test"


def log_in(tool, host):
    def auths(password):
        return json.dumps({"auths": {host: {"username": "ann", "password": password}}})

    if tool == "helper":
        answer = json.dumps({"Username": "ann", "Secret": "secret"})
        write("docker-credential-x", f"#!/bin/sh\ngrep -qx {host} && echo '{answer}'")
        write("DOCKER_CONFIG/config.json", '{"credsStore": "x"}')
    elif tool == "docker":
        write("DOCKER_CONFIG/config.json", auths("secret"))
    else:
        write("DOCKER_CONFIG/config.json", auths("expired"))
        write(f"{tool}/containers/auth.json", auths("secret"))


ROUTES = (
    "direct", "flag", "flag for all", "file", "default file", "server", "lists itself",
    "mirror is down",
)  # fmt: skip


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("tool", ["docker", "helper", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"])
def test_following_the_errors_leads_to_a_pull(tmp_path, route, tool):
    authority = Authority(tmp_path / "pki", names=("served.test",))
    auth = "bearer" if tool in ("helper", "XDG_CONFIG_HOME") else "basic"
    with open_registry(server_tls(authority), auth=auth) as registry:
        pushed = registry.push("team/app", "1", [LOWER])
        domain = configure(route, f"served.test:{registry.port}")
        (ca,) = advised(domain, r"its CA as (.+?)\)")
        write(ca, authority.path.read_text())
        log_in(tool, *advised(domain, "`docker login (.+?)`"))
        assert fetch(domain) == pushed
        os.unlink(ca)
        advised(domain, "is not trusted")


@pytest.mark.parametrize("route", ["direct", "flag", "file"])
def test_a_certificate_for_another_name_is_not_blamed_on_the_ca(tmp_path, route):
    authority = Authority(tmp_path / "pki")
    with open_registry(server_tls(authority)) as registry:
        pushed = registry.push("team/app", "1", [LOWER])
        domain = configure(route, host := f"served.test:{registry.port}")
        write(f"certs.d/{host}/ca.crt", authority.path.read_text())
        line, file = advised(domain, r"put `(.+?)` at the top of (.+?)\)")
        write(file, line)
        assert fetch(domain) == pushed


@pytest.mark.parametrize("route", ["direct", "flag", "lists itself"])
def test_a_missing_client_certificate_is_named(tmp_path, route):
    authority = Authority(tmp_path / "pki", names=("served.test",))
    tls = server_tls(authority)
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_verify_locations(authority.path)
    with open_registry(tls) as registry:
        pushed = registry.push("team/app", "1", [LOWER])
        domain = configure(route, f"served.test:{registry.port}")
        write(*advised(domain, r"its CA as (.+?)\)"), authority.path.read_text())
        path, key_name = advised(domain, r"client certificate as (.+?), with (.+?)\)")
        _, certificate, key = authority.files("client")
        shutil.copy(certificate, path)
        shutil.copy(key, Path(path).with_name(key_name))
        assert fetch(domain) == pushed


def test_plain_http_must_be_asked_for():
    with open_registry() as registry:
        pushed = registry.push("team/app", "1", [LOWER])
        flag(f"origin.test={(host := f'served.test:{registry.port}')}")
        (url,) = advised("origin.test", r"write its address as (\S+)")
        flag(f"origin.test={url}")
        assert fetch("origin.test") == pushed
        line, file = advised(host, r"put `(.+?)` at the top of (.+?)\)")
        write(file, line)
        assert fetch(host) == pushed


def test_a_mirror_does_not_get_the_registrys_password():
    with open_registry(auth="basic") as mirror:
        mirror.push("team/app", "1", [LOWER])
        flag(f"origin.test=http://{mirror.domain}")
        log_in("docker", "origin.test")
        assert advised("origin.test", "`docker login (.+?)`") == (mirror.domain,)


def test_a_name_under_localhost_needs_neither_dns_nor_a_proxy(monkeypatch):
    monkeypatch.setenv("NO_PROXY", "other.test")
    monkeypatch.setenv("HTTPS_PROXY", "http://down.test")
    with open_registry() as registry:
        pushed = registry.push("team/app", "1", [LOWER])
        assert fetch(f"dev.localhost:{registry.port}") == pushed


def test_containerd_gets_all_settings():
    hosts = mirrors.parse_hosts(HOSTS, "docker.io", Path("/hosts"))
    assert mirrors.parse_hosts(format_hosts(hosts), "docker.io", Path("/elsewhere")) == hosts


def test_containerd_gets_each_dial_timeout():
    text = 'dial_timeout = "5s"\n[host."https://mirror.example.com"]\ndial_timeout = "1s"'
    written = tomllib.loads(format_hosts(mirrors.parse_hosts(text, "docker.io", Path("/hosts"))))
    assert [each["dial_timeout"] for each in (written, *written["host"].values())] == ["5s", "1s"]
