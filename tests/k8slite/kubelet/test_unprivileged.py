"""Restrictions of containers when root is only the root of a user namespace."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.kubelet.ids import Ids, parse_ids
from k8slite.kubelet.runtime.interface import ConfigFailure, ContainerConfig, Identity
from k8slite.kubelet.runtime.local.oci.bundle import make_bundle
from k8slite.kubelet.runtime.local.oci.rootless import adapt, check_identity

pytestmark = pytest.mark.machine

MACHINE = parse_ids("         0          0 4294967295\n", "         0          0 4294967295\n")
ALONE = parse_ids("0 1000 1\n", "0 1000 1\n")
MANY = parse_ids("0 1000 1\n1 100000 65536\n", "0 1000 1\n1 100000 65536\n")


def bundle() -> dict[str, Any]:
    return make_bundle(
        ContainerConfig(name="a", image="busybox", log_path="/log"),
        argv=("true",),
        env={},
        cwd="/",
        identity=Identity(0, 0),
        namespaces_pid=1,
        host_pid=False,
        cgroup="k8slite-1/pod1/1",
        oom_score_adj_min=0,
    )


def test_only_the_machine_has_all_ids() -> None:
    assert [ids.is_whole for ids in (MACHINE, ALONE, MANY)] == [True, False, False]
    assert [ids.has_user(65536) for ids in (MACHINE, ALONE, MANY)] == [True, False, True]
    assert [ids.has_group(65537) for ids in (MACHINE, ALONE, MANY)] == [True, False, False]


def test_a_user_that_does_not_exist_is_refused_with_what_it_takes() -> None:
    assert check_identity(Identity(1000, 1000, (5, 70000)), MANY) == Identity(1000, 1000, (5,))
    for identity, words in ((Identity(1000, 0), "user 1000"), (Identity(0, 7), "group 7")):
        with pytest.raises(ConfigFailure, match=f"{words} does not exist.*newuidmap"):
            check_identity(identity, ALONE)


@pytest.mark.parametrize(("ids", "has_group"), [(ALONE, False), (MANY, True)])
def test_terminals_are_of_a_group_that_exists(ids: Ids, has_group: bool) -> None:
    mounts = {m["destination"]: m for m in adapt(bundle(), ids, limited=True)["mounts"]}
    assert ("gid=5" in mounts["/dev/pts"]["options"]) is has_group


def test_without_control_groups_nothing_asks_for_them() -> None:
    before = bundle()
    after = adapt(before, MANY, limited=False)
    assert "cgroupsPath" not in after["linux"]
    assert after["linux"]["resources"] == {}
    assert "cgroup" not in {mount["type"] for mount in after["mounts"]}
    assert before == bundle()
    assert adapt(before, MANY, limited=True) == before
