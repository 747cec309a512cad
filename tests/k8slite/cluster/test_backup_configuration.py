"""A backup has the configuration that the cluster uses, and is verified before it counts."""

import base64
import json
import os
from pathlib import Path

import pytest

from k8slite.apiserver.store.base import Item
from k8slite.cluster.backup import archive, saving, settings
from k8slite.cluster.backup.contents import encryption_in, read_contents, unreadable
from k8slite.cluster.identity import pki
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, Component
from k8slite.cluster.state import config_files
from k8slite.cluster.state.layout import Layout
from tests.k8slite.cluster.real import cluster

pytestmark = pytest.mark.machine

KEY, OBJECT = b"/registry/secrets/default/db", b'{"metadata":{"name":"db"}}'
SECRETS = "/api/v1/namespaces/default/secrets"


def encryption(*letters):
    keys = [{"name": "k", "secret": base64.b64encode(each * 32).decode()} for each in letters]
    rule = {"resources": ["secrets"], "providers": [{"aescbc": {"keys": keys}}]}
    kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    return json.dumps({**kind, "resources": [rule]})


class Saving:
    """The directory of a cluster with one Secret, without processes."""

    def __init__(self, directory, monkeypatch):
        self.file, self.target = directory / "keys.yaml", directory / "backup"
        self.layout = Layout(directory / "cluster")
        self.spec = ClusterSpec(nodes=0, encryption_provider_config=str(self.file))
        place = Place(port=6443, slot=1, first_port=20000)
        self.layout.claim(self.spec.name)
        self.layout.write(self.spec, place)
        pki.make_pki(self.layout.pki, pki.identities(self.spec, [], []))
        pki.make_service_account_key(self.layout.pki)
        sealed = encryption_in(encryption(b"a").encode()).of("", "secrets").seal(OBJECT, KEY)
        self.items = [Item(KEY, sealed, 1)]
        monkeypatch.setattr(saving, "read_objects", lambda *_: (1, self.items))

    def start(self, number, letter, encoding="utf-8"):
        self.file.write_text(encryption(letter), encoding)
        with config_files.recording(self.layout, self.spec, Component("apiserver", number)):
            pass
        os.utime(self.layout.config_in_use(f"apiserver-{number}"), (number, number))

    def save(self):
        saved = saving.save(self.layout, self.target, "test")
        with open(self.target, "rb") as file:
            contents = read_contents(file, 10**9)
        assert contents.encryption.of("", "secrets").open(contents.items[0].value, KEY)[0] == OBJECT
        return " ".join(saved.notes)


@pytest.fixture
def made(tmp_path, monkeypatch):
    return Saving(tmp_path, monkeypatch)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_keys_in_use_are_saved_whatever_became_of_their_file(made, encoding):
    made.start(1, b"a", encoding)
    assert made.save() == ""
    made.file.write_text(encryption(b"b"))
    assert "changed or deleted" in made.save()
    made.file.unlink()
    assert "changed or deleted" in made.save()


def test_of_differing_replicas_the_one_that_can_read_the_objects_counts(made):
    made.start(1, b"a")
    made.start(2, b"b")
    assert "as apiserver-1 uses it; another version is in apiserver-2" in made.save()


def test_a_start_that_fails_records_nothing(made):
    made.start(1, b"a")
    made.file.write_text(encryption(b"b"))
    recording = config_files.recording(made.layout, made.spec, Component("apiserver", 1))
    with pytest.raises(ValueError, match="no start"), recording:
        raise ValueError("no start")
    assert "changed or deleted" in made.save()


def test_without_a_record_the_file_on_the_disk_must_fit(made):
    made.file.write_text(encryption(b"a"))
    assert "as it is on the disk" in made.save()
    made.file.write_text(encryption(b"b"))
    with pytest.raises(saving.CannotSave, match="secrets/default/db"):
        made.save()


@pytest.mark.parametrize("fault", ["keys", "object", "authority", "disk"])
def test_what_could_not_be_restored_does_not_replace_a_backup(made, monkeypatch, fault):
    made.start(1, b"a")
    made.save()
    before, cause = made.target.read_bytes(), "1 of its objects"
    if fault == "keys":
        made.start(1, b"b")
    elif fault == "object":
        made.items.append(Item(b"/registry/secrets/default/other", b"{", 1))
    elif fault == "authority":
        (made.layout.pki / "ca.key").unlink()
        cause = "ca.key"
    else:
        monkeypatch.setattr(archive, "_header", lambda entry: os.urandom(8))
        cause = "checksum"
    with pytest.raises(saving.CannotSave, match=cause):
        made.save()
    assert made.target.read_bytes() == before


def test_a_wrong_key_is_noticed_also_if_the_padding_happens_to_fit():
    right, wrong = (encryption_in(encryption(letter).encode()) for letter in (b"a", b"b"))
    items = [Item(KEY, right.of("", "secrets").seal(OBJECT, KEY), 1) for _ in range(3000)]
    assert (len(unreadable(items, right)), len(unreadable(items, wrong))) == (0, 3000)


def test_every_file_and_all_that_it_names_outlive_their_deletion(tmp_path):
    own, layout = tmp_path / "own", Layout(tmp_path / "cluster")
    hook = {"webhook": {"connectionInfo": {"kubeConfigFile": str(own / "hook")}}}
    kubeconfig = json.dumps({"users": [{"user": {"tokenFile": "token", "client-key": "unused"}}]})
    texts = {option: f"text of {option}" for option in config_files.READERS} | {
        "admission_control_config_file": json.dumps({"plugins": [{"path": "plugin"}]}),
        "authorization_config": json.dumps({"authorizers": [hook]}),
        "authentication_token_webhook_config_file": kubeconfig,
        "hook": kubeconfig,
        "plugin": "text of plugin",
        "token": "text of token",
    }
    own.mkdir()
    for name, text in texts.items():
        (own / name).write_text(text)
    paths = {option: str(own / option) for option in config_files.READERS}
    spec = ClusterSpec(runtime="oci", proxy="nftables", **paths)
    layout.claim(spec.name)
    for role in ("apiserver", "scheduler", "kubelet"):
        with config_files.recording(layout, spec, Component(role, 1)):
            pass
    for name in texts:
        (own / name).unlink()

    chosen, notes = settings.choose(layout, spec, lambda option, file: True)
    restored, files = settings.install(*settings.gather(spec, chosen), own)
    for name, data in files.items():
        (own / name).write_bytes(data)

    def leaves(file):
        return [text for each in file.named.values() for text in leaves(each)] or [file.data]

    assert len(notes) == len(paths)
    for option in paths:
        assert Path(getattr(restored, option)).parent == own
        (text,) = leaves(config_files.read_option(restored, option))
        assert [text] == leaves(chosen[option])
        assert text.startswith(b"text of")


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.machine
def test_a_cluster_is_restored_with_the_files_of_its_last_restart(tmp_path):
    keys, tokens, backup = tmp_path / "keys", tmp_path / "tokens", str(tmp_path / "backup")
    keys.write_text(encryption(b"a"))
    tokens.write_text("first,jane,1\n")
    flags = ("--encryption-provider-config", str(keys), "--token-auth-file", str(tokens))
    with cluster(tmp_path / "home", "rekeyed") as made:
        made.must("up", "--detach", "--fast", "--api-only", "--control-planes", "1", *flags)
        made.get(SECRETS, {"metadata": {"name": "db"}, "data": {"a": "Yg=="}})
        tokens.write_text("second,jane,1\n")
        made.must("restart", "apiserver")
        keys.write_text(encryption(b"b"))
        tokens.unlink()
        assert made.must("backup", backup).count("changed or deleted") == 2
        made.must("down")
        made.must("restore", backup)
        assert made.get(f"{SECRETS}/db")["data"] == {"a": "Yg=="}
        for token, is_known in (("first", False), ("second", True)):
            review = {"spec": {"token": token}}
            found = made.get("/apis/authentication.k8s.io/v1/tokenreviews", review)
            assert found["status"].get("authenticated", False) == is_known
