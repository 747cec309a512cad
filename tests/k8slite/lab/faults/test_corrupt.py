"""`corrupt` does what its evidence says, by its seed, and is refused where it would do nothing."""

import random
import re

import pytest

from k8slite.cluster.control_socket.messages import from_json, to_json
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.pod_faults import PodFault
from k8slite.lab.faults.values import Platform
from k8slite.lab.faults.vocabulary import make_fault
from k8slite.lab.injection.processes.targets import why_not
from k8slite.lab.tools.dashboard.menu import offers
from tests.k8slite.lab.faults.test_disks_and_stress import POD, ROOTLESS
from tests.k8slite.lab.injection.test_pod_files import files_in

CONTENTS = {"a.log": b"first" * 9 + bytes(500), "b.log": b"x", "empty.log": bytes(9), "db": b"kept"}


def effect(**options):
    return make_fault("corrupt", target=POD, **options).effect


def corrupted(directory, seed, **options):
    """The contents of the files afterwards, and what was said of them."""
    for name, content in CONTENTS.items():
        (directory / name).write_bytes(content)
    said = effect(**options).change(files_in(directory), random.Random(seed))
    return {name: (directory / name).read_bytes() for name in CONTENTS}, said


def replayed(name, words):
    content = bytearray(CONTENTS[name])
    for size in re.findall(r"to (\d+) bytes", words):
        del content[int(size) :]
    for bit, offset in re.findall(r"bit (\d) of byte (\d+)", words):
        assert int(offset) < len(CONTENTS[name].rstrip(b"\0"))
        content[int(offset)] ^= 1 << int(bit)
    return content


@pytest.mark.parametrize(
    "options", [{}, {"bits": 20}, {"truncate": 9}, {"truncate": 99, "bits": 2}]
)
def test_the_evidence_is_all_that_happens_and_the_seed_decides_it(tmp_path, options):
    seen = set()
    for seed in range(10):
        after, said = corrupted(tmp_path, seed, files="*.log", **options)
        assert list(said) == ["/data/a.log", "/data/b.log"]
        assert after == {name: replayed(name, said.get(f"/data/{name}", "")) for name in CONTENTS}
        assert after["a.log"].rstrip(b"\0") != CONTENTS["a.log"].rstrip(b"\0")
        assert corrupted(tmp_path, seed, files="*.log", **options) == (after, said)
        seen.add(after["a.log"])
    assert len(seen) > 3


def test_count_draws_among_the_files_with_data(tmp_path):
    drawn = {tuple(corrupted(tmp_path, seed, count=1)[1]) for seed in range(20)}
    assert drawn == {("/data/a.log",), ("/data/b.log",), ("/data/db",)}


@pytest.mark.parametrize(
    ("pattern", "matches"),
    [("db", True), ("/data/d?", True), ("data/*", True), ("/db", False), ("empty*", False)],
)
def test_a_pattern_is_a_path_or_its_end(tmp_path, pattern, matches):
    corrupted(tmp_path, 0, files="nothing")
    reason = effect(files=pattern).why_not(files_in(tmp_path))
    assert not reason if matches else "'/data/a.log', '/data/b.log', '/data/db'" in reason


def test_it_needs_real_volumes_of_pods_but_no_root():
    fault = make_fault("corrupt", target=POD)
    assert why_not(fault, ROOTLESS) == ""
    assert "corrupt needs volumes" in why_not(fault, ClusterSpec(runtime="fake"))
    assert "no volumes" in fault.why_not(Platform("simulation", 3))
    assert "only pods" in why_not(make_fault("corrupt", target="raftkv-1"), ROOTLESS)
    with pytest.raises(Invalid, match="files: must be a pattern"):
        effect(files="../*")


def test_it_outlives_a_restart_of_the_injector():
    part = PodFault(effect=effect(truncate=3), pods=())
    assert from_json(PodFault, to_json(part)) == part


def test_the_dashboard_offers_it_only_on_request():
    assert "corrupt" not in [each["word"] for each in offers(POD, "5s", "", "")]
    assert [each["word"] for each in offers(POD, "5s", "files: '*.aof'", "")] == ["corrupt"]
