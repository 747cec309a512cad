"""Files as people save them are read like clean ones."""

from __future__ import annotations

import re

import pytest

from k8slite.apiserver.auth.token_file import read_token_file
from k8slite.cli.command import main
from k8slite.cluster.backup import settings
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.inputs.dns import resolv_conf
from raftkv.base.text_files import decode_text, decode_yaml, read_host_file

TEXT = "# café\nname: José\n"


@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("decode", "encoding"),
    [
        (decode_text, "utf-8"),
        (decode_text, "utf-8-sig"),
        (decode_yaml, "utf-8-sig"),
        (decode_yaml, "utf-16"),
    ],
)
def test_encodings_and_line_endings(decode, encoding, ending):
    assert decode(TEXT.replace("\n", ending).encode(encoding)) == TEXT


def test_yaml_files_with_marks_can_be_joined():
    assert decode_yaml(2 * TEXT.encode("utf-8-sig")) == 2 * TEXT


@pytest.mark.parametrize(
    "flag",
    [
        "--token-auth-file",
        "--audit-policy-file",
        "--scheduler-config",
        "--cni-conf",
        "--config",
        "--authentication-config",
        "--encryption-provider-config",
        "--admission-control-config-file",
    ],
)
@pytest.mark.parametrize("encoding", ["cp1251", "utf-16-le", "utf-32"])
def test_another_encoding_is_refused_with_the_files_name(
    tmp_path, monkeypatch, capsys, flag, encoding
):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    (tmp_path / "mine").write_text("name: Привет\n", encoding)
    assert main(["up", "--detach", flag, str(tmp_path / "mine")]) != 0
    assert re.search(r"mine: line 1\b.*: save the file as UTF-8", capsys.readouterr().err)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-32", "cp1252"])
def test_a_backups_files_are_restored_in_any_encoding_that_1_9_accepted(tmp_path, encoding):
    spec = ClusterSpec(token_auth_file="1-tokens.csv")
    _, files = settings.install(spec, {"1-tokens.csv": "t1,José,1\n".encode(encoding)}, tmp_path)
    assert decode_text(files["1-tokens.csv"]) == "t1,José,1\n"


@pytest.mark.parametrize(
    "text",
    [
        't1,ann,1,"a,b"\n,,,\n',
        "token;user;uid;groups\r\nt1;ann;1;a,b\r\n;;;\r\n",
        '# ours\nt1,old,0\n t1 , ann , 1, "a, b",,\n  \n',
        "\ufefft1\tann\t1\ta,b",
    ],
)
def test_token_files(tmp_path, text):
    (tmp_path / "t.csv").write_bytes(text.encode())
    assert read_token_file(str(tmp_path / "t.csv")) == (("t1", "ann", "1", ("a", "b")),)


@pytest.mark.parametrize(
    ("flag", "text", "words"),
    [
        ("--token-auth-file", "t1,ann,1\nt2,bob\n", ":2: must be TOKEN,USER,UID"),
        ("--audit-policy-file", "kind: Policy\nrules:\n\t- level: None\n", "line 3 has a tab"),
        ("--audit-policy-file", "kind: Policy\0", "line 1: not text"),
        (
            "--audit-policy-file",
            "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [None]\n",
            "wrong type",
        ),
    ],
)
def test_up_says_what_is_wrong_with_a_file(tmp_path, monkeypatch, capsys, flag, text, words):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    (tmp_path / "file").write_text(text)
    assert main(["up", "--detach", "--api-only", flag, str(tmp_path / "file")]) == 1
    assert words in capsys.readouterr().err


@pytest.mark.parametrize("spec", [{"dnsPolicy": "Default"}, {"hostNetwork": True}])
def test_pods_get_no_stub_resolver(tmp_path, spec):
    (tmp_path / "conf").write_bytes(b"# r\xe9seau\nnameserver 127.0.0.53\nsearch .\n")
    pod, machine = {"metadata": {"namespace": "a"}, "spec": spec}, read_host_file(tmp_path / "conf")
    made = resolv_conf(pod, cluster_dns=["10.96.0.10"], cluster_domain="c", machine=machine)
    assert made == "nameserver 10.96.0.10\n"
    made = resolv_conf(
        pod, cluster_dns=["10.96.0.10"], cluster_domain="c", machine=machine, node_dns="10.89.0.11"
    )
    assert made == "nameserver 10.89.0.11\n", "CoreDNS would forward to its own Service"


def test_the_files_that_1_9_restored_are_converted_when_their_cluster_starts(tmp_path):
    layout = Layout(tmp_path)
    layout.data("config").mkdir(parents=True)
    layout.config.write_text('{"format": 5}')
    (tokens := layout.data("config") / "1-tokens.csv").write_text("t1,José,1\n", "cp1252")
    layout.write(ClusterSpec(), Place(port=6443, slot=0, first_port=20000))
    assert read_token_file(str(tokens))[0][1] == "José"
