"""Mirrors, private CAs and credentials in combination, and the advice that pull errors give."""

import base64
import json
import os
import re
import shutil
import socket
import ssl
import tempfile
import tomllib
from pathlib import Path

import pytest
import trio

from k8slite.cli.pulling import credentials_for, credentials_for_others
from k8slite.cluster.nodes.settings import use_cluster_mirrors
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.kubelet.images import mirrors
from k8slite.kubelet.images.containerd_hosts import format_hosts
from k8slite.kubelet.images.credentials import Credential, Keyring
from k8slite.kubelet.images.pull import QUICK, PullFailed, pull
from k8slite.kubelet.images.reference import parse_reference
from k8slite.kubelet.images.store import ImageStore
from k8slite.kubelet.runtime.cri.images import _auth_configs
from raftkv.base.host import Address
from raftkv.base.linux.host import TcpNet
from tests.certificates import Authority
from tests.k8slite.kubelet.registry import open_registry, refuse_logins
from tests.k8slite.kubelet.test_pull import HOSTS, LOWER, auth


class LocalNet(TcpNet):
    """Resolves `served.test` to the test's server, and refuses every other remote host."""

    async def open_stream(self, address):
        if address.host not in ("served.test", "localhost", "127.0.0.1"):
            raise OSError(socket.EAI_NONAME, "no such host")
        return await super().open_stream(Address("127.0.0.1", address.port))


@pytest.fixture(autouse=True)
def _own_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("DOCKER_CONFIG", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "HOME"):
        monkeypatch.setenv(name, str(tmp_path / name))
    for name in ("K8SLITE_OFFLINE", "REGISTRY_AUTH_FILE", mirrors.CLUSTER_MIRRORS):
        monkeypatch.setenv(name, "")
    monkeypatch.delenv("DOCKER_AUTH_CONFIG", raising=False)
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


def saved_for(repository):
    return credentials_for(repository, "", "") + credentials_for_others(repository)


def fetch(domain, *secrets, net=None, **how):
    repository, net = f"{domain}/team/app", net or LocalNet()
    credentials = [*secrets, *saved_for(repository)]
    store, reference = ImageStore(Path.cwd() / "store"), parse_reference(f"{repository}:1")
    return trio.run(lambda: pull(store, reference, credentials, net, patience=QUICK, **how)).digest


def advised(domain, pattern):
    """Expect a pull to fail, and return the groups that the pattern finds in its error."""
    with pytest.raises(PullFailed, match=pattern) as failure:
        fetch(domain)
    return re.search(pattern, str(failure.value)).groups()


def flag(text):
    use_cluster_mirrors(ClusterSpec(registry_mirrors=text))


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


@pytest.mark.mostly_long(3)
@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("tool", ["docker", "helper", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"])
def test_following_the_errors_leads_to_a_pull(tmp_path, route, tool):
    authority = Authority(tmp_path / "pki", names=("served.test",))
    scheme = "bearer" if tool in ("helper", "XDG_CONFIG_HOME") else "basic"
    with open_registry(server_tls(authority), auth=scheme) as registry:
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


def record(registry):
    """Return a list that receives the headers of each request."""
    seen = []
    registry.script = lambda method, path, headers: seen.append(headers)
    return seen


@pytest.mark.parametrize("directory", ["origin.test", "_default"])
@pytest.mark.parametrize("line", ['server = "http://{}"', '[host."http://{}"]'])
def test_a_mirror_gets_the_registrys_name_but_not_its_password(directory, line):
    with open_registry(auth="basic") as mirror:
        write(f"certs.d/{directory}/hosts.toml", line.format(mirror.domain))
        log_in("docker", "origin.test")
        seen = record(mirror)
        assert advised("origin.test", "`docker login (.+?)`") == (mirror.domain,)
        assert not any("Authorization" in headers for headers in seen)
        assert mirror.count("?ns=origin.test") == len(seen)


@pytest.mark.parametrize(
    ("url", "domain", "is_mirror"),
    [
        ("https://docker.io", "docker.io", False),
        ("https://registry-1.docker.io:443", "docker.io", False),
        ("http://A.test:80/prefix", "a.test", False),
        ("https://a.test", "a.test:443", False),
        ("https://a.test:5000", "a.test", True),
        ("https://a.test.b.test", "a.test", True),
    ],
)
def test_only_the_address_makes_a_host_a_mirror(url, domain, is_mirror):
    (host,) = mirrors.parse_hosts(f'server = "{url}"', domain, Path())
    assert mirrors.is_mirror(host, domain) == is_mirror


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


def test_containerd_gets_each_password_with_its_server():
    def attempts(*secrets):
        auths = _auth_configs("docker.io/app", [*secrets, *saved_for("docker.io/app")])
        return [
            each and (each.server_address, each.username, each.identity_token) for each in auths
        ]

    flag("docker.io=http://mirror.test")
    auths = {"docker.io": {**auth("0000"), "identitytoken": "t"}, "mirror.test": auth("bob")}
    write("DOCKER_CONFIG/config.json", json.dumps({"auths": auths}))
    hub = "https://registry-1.docker.io"
    of_mirror, saved = ("http://mirror.test/v2", "bob", ""), (hub, "", "t")
    assert attempts() == [of_mirror, saved, None]
    assert attempts(Credential("pod", "p")) == [of_mirror, (hub, "pod", ""), saved]


# ---------------------------------------------------------------- hosts.toml


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('skip_verify = "false"', "skip_verify must be true or false"),
        ('[host."a.test"]\ncapabilities = ["pul"]', r'a.test"\]: unknown capability'),
        ("dial_timeout = 5", "dial_timeout must be a duration"),
        ('dial_timeout = "5"', "dial_timeout must be a duration"),
        ('dial_addr = "tcp://a.test"', "dial_addr must be unix://"),
        ('client = [["a.cert"]]', "client must be a path"),
        ("ca = 1", "ca must be a string"),
        ("header.x = 1", "header x must be a string"),
        ('server = "https://a.test:port"', "not a registry address"),
        ('server = "https://a.test "', "not a registry address"),
    ],
)
def test_a_mistake_in_hosts_toml_is_named(text, problem):
    write("certs.d/origin.test/hosts.toml", text)
    with pytest.raises(mirrors.BadHosts, match=f"hosts.toml: .*{problem}"):
        mirrors.ways_to("origin.test")


@pytest.mark.parametrize(
    "text",
    [
        '[host."a.test/x"]\ncapabilities = []',
        '[host."https://a.test//x/"]\ncapabilities = ["Pull", "RESOLVE"]',
        '[Host."https://ann:secret@a.test/y/../x"]',
    ],
)
def test_hosts_are_normalized_as_in_containerd(text):
    expected = mirrors.Host("https://a.test/x/v2", "origin.test")
    assert mirrors.parse_hosts(text, "origin.test", Path()) == [expected]


def test_the_directory_with_underscores_comes_first():
    for directory in ("a.test:5000", "a.test_5000_"):
        write(f"certs.d/{directory}/hosts.toml", f'header.from = "{directory}"')
    assert mirrors.ways_to("a.test:5000")[0].headers == (("from", "a.test_5000_"),)


def test_an_empty_hosts_toml_leaves_the_certificate_files_in_use(tmp_path):
    write("certs.d/a.test/hosts.toml", "")
    write(ca := tmp_path / "certs.d/a.test/company.crt", "")
    assert mirrors.ways_to("a.test") == [mirrors.Host("", authorities=(str(ca),))]


@pytest.mark.parametrize("capability", ["pull", "push"])
def test_the_capabilities_of_the_server_apply(capability):
    text = f'server = "http://down.test"\ncapabilities = ["{capability}"]'
    write("certs.d/origin.test/hosts.toml", text)
    advised("origin.test", "no host with the capabilities pull and resolve")


def test_all_values_of_a_header_are_sent_but_only_to_their_host():
    with open_registry(faults={"redirect"}) as registry:
        registry.push("team/app", "1", [LOWER])
        text = f'server = "http://{registry.domain}"\n[header]\nx = ["a", "b"]\nUser-Agent = "me"'
        write("certs.d/origin.test/hosts.toml", text)
        seen = record(registry)
        fetch("origin.test")
    sent = {(h["Host"].split(":")[0], *h.get_all("x", ()), *h.get_all("User-Agent")) for h in seen}
    assert sent == {("127.0.0.1", "a", "b", "me"), ("localhost", "k8slite")}


def test_a_silent_mirror_is_given_up_after_its_dial_timeout():
    class Silent(TcpNet):
        async def open_stream(self, address):
            await trio.sleep_forever()

    write("certs.d/origin.test/hosts.toml", 'server = "http://down.test"\ndial_timeout = "10ms"')
    with pytest.raises(PullFailed, match=r"does not answer within 0\.01 s"):
        fetch("origin.test", net=Silent())


def test_dial_addr_replaces_tcp_with_a_unix_socket(monkeypatch):
    monkeypatch.setenv("K8SLITE_OFFLINE", "1")
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as short,
        open_registry(path=f"{short}/s") as cache,
    ):
        pushed = cache.push("team/app", "1", [LOWER])
        text = f'[host."http://cache.test"]\ndial_addr = "unix://{short}/s"'
        write("certs.d/origin.test/hosts.toml", text)
        assert fetch("origin.test") == pushed
    assert f"unix://{short}/s" in format_hosts(
        [*mirrors.parse_hosts(text, "a", Path()), mirrors.Host("")]
    )


@pytest.mark.parametrize("has_tls", [True, False])
def test_an_http_host_with_tls_settings_may_speak_either(tmp_path, has_tls):
    with open_registry(server_tls(Authority(tmp_path / "pki")) if has_tls else None) as mirror:
        pushed = mirror.push("team/app", "1", [LOWER])
        text = f'[host."http://served.test:{mirror.port}"]\nskip_verify = true'
        write("certs.d/origin.test/hosts.toml", text)
        assert fetch("origin.test") == pushed


# ---------------------------------------------------------------- saved logins


def users(repository):
    return [each.username for each in credentials_for(repository, "", "")]


def test_login_files_apply_in_the_order_of_containers_auth_json(monkeypatch):
    def auths(user):
        return json.dumps({"auths": {"a.test": auth(user)}})

    write("XDG_RUNTIME_DIR/containers/auth.json", auths("session"))
    write("XDG_CONFIG_HOME/containers/auth.json", auths("config"))
    monkeypatch.setenv("DOCKER_AUTH_CONFIG", auths("variable"))
    write("DOCKER_CONFIG/config.json", auths("docker"))
    write("HOME/.dockercfg", json.dumps({"https://a.test/v1/": auth("legacy")}))
    assert users("a.test/app") == ["session", "config", "variable", "docker", "legacy"]
    write("chosen.json", auths("chosen"))
    monkeypatch.setenv("REGISTRY_AUTH_FILE", "chosen.json")
    assert users("a.test/app")[:2] == ["chosen", "config"]


def test_a_saved_login_matches_whole_path_components_and_a_pull_secret_any_prefix():
    keys = ("https://a.test/ignored/", "a.test", "a.test/pub", "a.test/pub/app", "a.test:5000")
    write("DOCKER_CONFIG/config.json", json.dumps({"auths": {k: auth("u", k) for k in keys}}))
    found = [each.password for each in credentials_for("a.test/pub/app", "", "")]
    assert found == ["a.test/pub/app", "a.test/pub", "a.test", keys[0]]
    assert len(users("a.test/public/app")) == 2
    secrets = Keyring()
    secrets.add({"a.test/pub": Credential("pod")})
    assert secrets.lookup("a.test/public/app") == [Credential("pod")]


@pytest.mark.parametrize(
    ("helpers", "expected"),
    [
        ({"credsStore": "x"}, ["x https://index.docker.io/v1/", "file"]),
        ({"credsStore": "x", "credHelpers": {"docker.io": "y"}}, ["y docker.io"]),
        ({"credsStore": "x", "credHelpers": {"docker.io": ""}}, ["file"]),
        ({"credsStore": "missing"}, ["file"]),
        ({"credHelpers": {"https://index.docker.io/v1/": "missing"}}, []),
    ],
)
def test_a_helper_comes_before_the_files_own_logins(helpers, expected):
    for name in "xy":
        answer = f"""'{{"Username": "{name} %s", "Secret": "p"}}'"""
        write(f"docker-credential-{name}", f'#!/bin/sh\nprintf {answer} "$(cat)"')
    config = {"auths": {"docker.io": auth("file")}, **helpers}
    write("DOCKER_CONFIG/config.json", json.dumps(config))
    assert users("docker.io/library/app") == expected


def test_a_broken_entry_does_not_disable_the_others(capsys):
    unpadded = base64.b64encode(b"ann:abc").decode().rstrip("=")
    auths = {"b.test": {"auth": "x"}, "c.test": None, "A.test": {"Auth": unpadded}}
    write("DOCKER_CONFIG/config.json", json.dumps({"auths": auths, "credHelpers": None}))
    write("XDG_CONFIG_HOME/containers/auth.json", "")
    assert users("a.test/app") == ["ann"]
    assert re.fullmatch(r"warning: \S+config.json: auth of b.test .*\n", capsys.readouterr().err)


@pytest.mark.parametrize("status", [400, 401, 403, 501])
@pytest.mark.parametrize("route", ["direct", "mirror", "redirect"])
def test_a_stale_login_does_not_block_a_public_image(route, status):
    with open_registry() as registry, open_registry() as front:
        pushed, warnings = registry.push("team/app", "1", [LOWER]), []
        refuse_logins(registry, status)
        log_in("docker", registry.domain)
        flag(f"origin.test=http://{registry.domain}")
        front.script = lambda _, path, headers: (
            307,
            {"Location": f"http://{registry.domain}{path}"},
        )
        domain = {"direct": registry.domain, "mirror": "origin.test", "redirect": front.domain}[
            route
        ]
        assert fetch(domain, warn=warnings.append) == pushed
        assert status == 501 or "config.json was refused" in warnings[0]


def test_a_wrong_pull_secret_blocks_a_public_image_as_in_kubernetes():
    with open_registry() as registry:
        registry.push("team/app", "1", [LOWER])
        refuse_logins(registry, 401)
        log_in("docker", registry.domain)
        with pytest.raises(PullFailed, match=r"denied.*the login in \S+config.json was refused"):
            fetch(registry.domain, Credential("pod", "wrong"))


def test_the_anonymous_attempt_does_not_hide_that_a_private_image_is_missing():
    with open_registry(auth="basic") as registry:
        log_in("docker", registry.domain)
        with pytest.raises(PullFailed) as failure:
            fetch(registry.domain)
    assert failure.value.not_found
    assert "denied" not in str(failure.value)
