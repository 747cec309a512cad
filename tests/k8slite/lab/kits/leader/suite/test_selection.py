"""The pods that compete for a Lease are found by their requests, and then selected by label."""

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.journal.work_records import LEASES, LeaseRead, LeaseUpdated, PodWrite
from k8slite.lab.kits.leader.suite.discovery import is_twin, requests_for, selector_for
from k8slite.lab.targets.apps import APP
from k8slite.lab.targets.pods import PodInfo

ZONE = "topology.kubernetes.io/zone"


def pod(name, labels, image="ctl"):
    metadata = {"namespace": "x", "name": name, "labels": labels}
    return PodInfo.of([{"metadata": metadata, "spec": {"containers": [{"image": image}]}}])[0]


def deployment(labels):
    template = {"metadata": {"labels": labels}}
    return {"spec": {"selector": {"matchLabels": labels}, "template": template}}


def selected(selector, pods):
    app = APP.read({"name": "ctl", "pods": f"x/{selector}"})
    return [found.name for found in app.among(pods)]


def test_only_a_request_for_the_lease_itself_shows_a_competitor():
    audited = [
        LeaseRead(0, 0, "x/standby", "x/lock"),
        PodWrite(0, 0, "x/loser", "update", LEASES, "x/lock", 409),
        LeaseRead(0, 0, "x/monitor", "x/"),
        PodWrite(0, 0, "x/other", "update", LEASES, "x/other"),
        LeaseUpdated(0, 0, "x/lock"),
    ]
    assert requests_for("x/lock", audited) == {"x/standby": 1, "x/loser": 1}


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({"app": "ctl", ZONE: "a"}, {"app": "ctl", ZONE: "b"}),
        ({"app": "ctl", "role": "leader"}, {"app": "ctl"}),
        ({"app": "one"}, {"app": "two"}),
        ({"one": "yes"}, {"two": "yes"}),
        ({ZONE: "a"}, {ZONE: "a"}),
    ],
)
def test_plain_pods_are_selected_whatever_their_labels(first, second):
    own = [pod("a", first), pod("b", second)]
    others = [pod("hook", {**first, "tier": "hook"}), pod("web", {"app": "web"})]
    selector = selector_for([found.obj for found in own], own, others)
    assert selected(selector, [*own, *others]) == ["a", "b"]


def test_the_pods_of_two_deployments_stay_selected_after_a_rollout():
    labels = [{"app": "ctl", "track": track} for track in ("blue", "green")]

    def revision(name):
        pods = [pod(found["track"], {**found, "pod-template-hash": name}) for found in labels]
        return [
            *pods,
            pod("hook", {"app": "ctl", "track": "hook", "pod-template-hash": f"{name}h"}),
        ]

    *own, hook = revision("old")
    selector = selector_for(list(map(deployment, labels)), own, [hook])
    assert selected(selector, revision("new")) == ["blue", "green"]


def test_a_pod_that_no_label_tells_from_the_competitors_is_reported():
    own = [pod("a", {"app": "ctl"})]
    with pytest.raises(Invalid, match="no label tells x/web"):
        selector_for([deployment({"app": "ctl"})], own, [pod("web", {"app": "ctl"})])


def test_a_copy_of_the_holder_counts_before_it_has_asked_for_the_lease():
    holder = pod("a", {"app": "ctl", ZONE: "a"})
    assert is_twin(pod("b", {"app": "ctl", ZONE: "b"}), holder)
    assert not is_twin(pod("b", {"app": "ctl"}, image="web"), holder)
    assert not is_twin(pod("b", {"app": "web"}), holder)
