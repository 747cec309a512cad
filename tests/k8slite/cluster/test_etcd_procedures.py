"""Membership changes and recovery of the real etcd, as far as they need no running member."""

import contextlib
import json
from hashlib import sha256
from pathlib import Path

import pytest

from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.settings.spec import ClusterSpec, Component
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import members, runbook
from k8slite.cluster.store.members import Members
from k8slite.cluster.store.raftkv_data import RaftkvData
from k8slite.cluster.store.recovery import force_quorum, survey
from k8slite.cluster.store.snapshots import ROOT_CA, check_origin, restore_snapshot
from k8slite.cluster.upstream import last_versions, output
from k8slite.cluster.upstream.etcd_data import DATABASE, EtcdData, restore_flags
from k8slite.cluster.upstream.etcd_start import damage_recorder, prepare_member
from k8slite.cluster.upstream.etcd_status import status_of
from k8slite.cluster.upstream.programs import UnusableProgram, check_upgrade, find_restore_tool
from raftkv import recovery
from raftkv.errors import Corrupt, DataLost, MemberRemoved, SnapshotDamaged
from raftkv.storage.bolt import write_bolt
from tests.k8slite.cluster.test_upstream import UPSTREAM, install

SPEC = ClusterSpec(**UPSTREAM)
SYSTEM = b"/registry/namespaces/kube-system"
CA = b"-----BEGIN CERTIFICATE-----\nb3Vycw==\n-----END CERTIFICATE-----\n"
REMOVED = (
    '{"level":"warn","msg":"server error",'
    '"error":"the member has been permanently removed from the cluster"}'
)
DAMAGED = '{"level":"fatal","msg":"failed to read WAL","error":"walpb: crc mismatch"}'


def database(*pairs):
    """Build an etcd database in which each pair was written at its own revision, from 2."""

    def row(revision, key, value):
        fields = b"\x0a" + bytes([len(key)]) + key + b"\x18" + bytes([revision])
        fields += b"\x10" + bytes([revision]) + b"\x20\x01\x2a" + bytes([len(value)]) + value
        return revision.to_bytes(8) + b"_" + bytes(8), fields

    rows = [row(revision, *pair) for revision, pair in enumerate(pairs, 2)]
    meta = [(b"consistent_index", (len(rows) + 5).to_bytes(8))]
    empty = dict.fromkeys((b"lease", b"alarm", b"members", b"members_removed", b"cluster"), ())
    return write_bolt({**empty, b"key": rows, b"meta": meta})


def snapshot_in(directory, *pairs):
    data = database(*pairs)
    (directory / "snapshot.db").write_bytes(data + sha256(data).digest())
    return directory / "snapshot.db"


@pytest.fixture
def layout(tmp_path):
    layout = Layout(tmp_path / "cluster")
    layout.claim("local")
    (layout.pki / "ca.crt").write_bytes(CA)
    members.save(layout, Members(founders=(1, 2, 3), ids=(1, 2, 3), started=(1, 2, 3)))
    return layout


def give_data(layout, number, writes):
    directory = members.directory_of(layout, number)
    (directory / "member/wal").mkdir(parents=True)
    (directory / "member/wal/0-0.wal").touch()
    (directory / DATABASE).parent.mkdir()
    (directory / DATABASE).write_bytes(database(*((b"%d" % n, b"v") for n in range(writes))))


def test_status_names_members_by_our_ids_and_gives_strangers_no_number():
    def listed(etcd_id, host, **more):
        return {"id": etcd_id, "peerURLs": [f"https://{host}:2380"], **more}

    peers = [
        listed(2**64 - 1, "192.0.2.10"),
        listed(7, "192.0.2.20", isLearner=True),
        listed(8, "elsewhere"),
    ]
    found = {
        "version": "3.7.1",
        "leader": str(2**64 - 1),
        "header": {"revision": "9"},
        "dbSize": "4096",
        "errors": ["memberID:7 alarm:NOSPACE "],
    }
    status = status_of(found, peers, Members(founders=(1, 2), ids=(11, 22)))
    assert (status["leader"], status["learners"], status["no_space"]) == (11, [22], True)
    assert sorted(map(members.number_of, status["members"])) == [0, 1]


@pytest.mark.parametrize(
    ("message", "fields", "change"),
    [
        ("added member", {"added-peer-peer-urls": ["https://192.0.2.40:2380"]}, ("add", 4)),
        (
            "removed member",
            {"removed-remote-peer-urls": ["https://192.0.2.10:2380"]},
            ("remove", 1),
        ),
        ("promote member", {}, ("promote", 0)),
        ("added remote peer", {"remote-peer-urls": ["https://192.0.2.40:2380"]}, None),
    ],
)
def test_membership_changes_are_read_from_the_output(message, fields, change):
    line = json.dumps({"level": "info", "msg": message, **fields}, separators=(",", ":"))
    assert output.membership_change_in(line) == change


def test_a_member_that_has_lost_its_wal_does_not_start_empty(layout):
    with pytest.raises(DataLost):
        prepare_member(layout, SPEC, 2, ["etcd"])


def test_a_late_founder_bootstraps_with_the_founders_and_not_the_present_members(layout):
    members.save(layout, Members(founders=(1, 3), ids=(1, 2, 3), started=(1,)))
    assert prepare_member(layout, SPEC, 3, ["etcd", "--initial-cluster=all"]) == [
        "etcd",
        "--initial-cluster=raftkv-1=https://192.0.2.10:2380,raftkv-3=https://192.0.2.30:2380",
        "--initial-cluster-state=new",
    ]


@pytest.mark.parametrize(("line", "error"), [(REMOVED, MemberRemoved), (DAMAGED, Corrupt)])
def test_a_removed_or_damaged_member_needs_repair(layout, line, error):
    for number in (1, 2, 3):
        give_data(layout, number, 1)
    hear = damage_recorder(layout, 2)
    hear(DAMAGED.replace("fatal", "warn"))
    assert prepare_member(layout, SPEC, 2, ["etcd"]) == ["etcd"]
    hear(line)
    with pytest.raises(error):
        prepare_member(layout, SPEC, 2, ["etcd"])
    found = survey(layout, SPEC, store=EtcdData(layout, SPEC))
    assert (list(found.damage), found.has_quorum) == ([2], True)


def test_the_last_line_of_a_replaced_member_does_not_condemn_its_successor(layout):
    hear = damage_recorder(layout, 2)
    members.set_aside(layout, 2)
    give_data(layout, 2, 1)
    hear(REMOVED)
    assert prepare_member(layout, SPEC, 2, ["etcd"]) == ["etcd"]


def test_the_survivor_is_the_member_within_reach_that_has_the_highest_revision(layout):
    for number, writes in ((1, 2), (2, 9), (3, 4)):
        give_data(layout, number, writes)
    assert survey(layout, SPEC, store=EtcdData(layout, SPEC)).best == 2
    assert survey(layout, SPEC, [2], EtcdData(layout, SPEC)).best == 3


def test_restore_flags_follow_the_version_and_the_source():
    assert restore_flags([12], "t", 5, False)[12] == [
        "--name=raftkv-2",
        "--initial-advertise-peer-urls=https://192.0.2.20:2380",
        "--initial-cluster=raftkv-2=https://192.0.2.20:2380",
        "--initial-cluster-token=t",
        "--bump-revision=5",
        "--mark-compacted",
        "--skip-hash-check",
    ]
    assert restore_flags([1, 3], "t", 0, True)[3][2:] == [
        "--initial-cluster=raftkv-1=https://192.0.2.10:2380,raftkv-3=https://192.0.2.30:2380",
        "--initial-cluster-token=t",
    ]


@pytest.mark.parametrize(("version", "tool"), [("3.4.23", "etcdctl"), ("3.5.16", "etcdutl")])
def test_the_restore_tool_fits_the_version_of_etcd(tmp_path, version, tool):
    install(tmp_path, {"etcd": f"etcd Version: {version}", "etcdctl": "", "etcdutl": ""})
    assert Path(find_restore_tool(str(tmp_path))) == tmp_path / tool


def test_without_etcdutl_no_quorum_is_forced_and_the_store_can_still_start(layout, monkeypatch):
    monkeypatch.setenv("PATH", install(layout.logs, {"etcd": "etcd Version: 3.6.1", "etcdctl": ""}))
    give_data(layout, 1, 1)
    with pytest.raises(UnusableProgram, match="needs its etcdutl"):
        find_restore_tool()
    with pytest.raises(ValueError, match="needs its etcdutl"):
        force_quorum(layout, SPEC, store=EtcdData(layout, SPEC))
    assert not members.load(layout, SPEC).forcing


@pytest.mark.tool("etcd")
@pytest.mark.tool("etcdctl")
@pytest.mark.campaign
def test_a_forced_quorum_skips_revisions_and_records_its_command(layout):
    give_data(layout, 3, 4)
    commands = runbook.Reader(layout)
    forced = force_quorum(layout, SPEC, store=EtcdData(layout, SPEC))
    assert (forced["survivor"], forced["last_revision"]) == ("raftkv-3", 5)
    restored = recovery.summarize_etcd((members.directory_of(layout, 3) / DATABASE).read_bytes())
    assert restored.revision == forced["new_revision"] > recovery.BUMP_MIN
    assert len(restored.keys) == 4
    assert members.load(layout, SPEC).ids == (11, 12, 3)
    assert any("snapshot restore" in line for line in commands.new_lines())
    assert commands.new_lines() == []


@pytest.mark.parametrize(
    ("pairs", "problem"),
    [
        ([(SYSTEM, b"{}"), (ROOT_CA, CA.replace(b"\n", b"\\n"))], None),
        ([(SYSTEM, b"{}"), (ROOT_CA, b"k8s:enc:aescbc:v1:key1:")], None),
        ([(SYSTEM, b"{}")], None),
        ([(SYSTEM, b"{}"), (ROOT_CA, CA.replace(b"b3Vycw", b"dGhlaXJz"))], "another certificate"),
        ([(b"/other", CA)], "no Kubernetes objects"),
    ],
)
def test_only_a_snapshot_of_the_same_cluster_may_be_restored(layout, tmp_path, pairs, problem):
    snapshot = snapshot_in(tmp_path, *pairs).read_bytes()
    with pytest.raises(ValueError, match=problem) if problem else contextlib.nullcontext():
        check_origin(layout, snapshot)
    with pytest.raises(SnapshotDamaged):
        check_origin(layout, snapshot[:-1] + bytes([snapshot[-1] ^ 1]))


@pytest.mark.parametrize(
    ("running", "problem"),
    [
        (["etcd/3.4.23", "kube-apiserver/v1.33.4", "", "kube-scheduler"], None),
        (["etcd/3.6.1", "etcd/3.5.16"], None),  # a rollback
        (["etcd/3.6.1"], "runs 3.6.1, which can only be upgraded to 3.6 or 3.7"),
        (
            ["kube-apiserver/v1.33.1", "kube-apiserver/v1.32.9"],
            "1.34.3, but the cluster runs 1.32.9",
        ),
    ],
)
def test_an_upgrade_may_neither_skip_a_minor_version_nor_go_back(tmp_path, running, problem):
    with pytest.raises(UnusableProgram, match=problem) if problem else contextlib.nullcontext():
        check_upgrade(install(tmp_path), running)


def test_a_start_refuses_programs_that_are_older_than_those_that_served_last(layout, tmp_path):
    spec = ClusterSpec(
        upstream=True, upstream_dir=install(tmp_path), runtime="oci", proxy="iptables"
    )
    assert distribution_of(spec).why_not_on(layout) == ""
    (newer := tmp_path / "newer").write_text("#!/bin/sh\necho etcd Version: 3.6.1")
    newer.chmod(0o755)
    last_versions.record(layout, Component("raftkv", 1), str(newer))
    assert "the cluster runs 3.6.1" in distribution_of(spec).why_not_on(layout)


def test_a_restore_keeps_the_former_data_and_renews_members_that_are_down(layout, tmp_path):
    for number in (1, 2, 3):
        members.directory_of(layout, number).mkdir()
        (members.directory_of(layout, number) / "former").touch()
    spec = ClusterSpec()
    restored = restore_snapshot(
        layout, spec, RaftkvData(layout, spec), snapshot_in(tmp_path, (SYSTEM, CA)), down=[2]
    )
    assert restored["last_revision"] == 2
    assert restored["new_revision"] > recovery.BUMP_MIN
    assert members.load(layout, spec) == Members(founders=(1, 2, 3), ids=(1, 12, 3), started=(1, 3))
    assert len(list(layout.data("").glob("raftkv-?.old/former"))) == 3
    found = survey(layout, spec)
    assert (found.damage, found.has_quorum) == ({}, True)
