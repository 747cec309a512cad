"""Tests of the Website operator. Each gets a new cluster from the fixture `k8slite`."""

from pathlib import Path

import pytest

HERE = Path(__file__).parent


@pytest.fixture
def operator(k8slite):
    """The operator as a process, with only the rights that it has in production."""
    k8slite.apply(HERE / "crd.yaml", HERE / "rbac.yaml")
    return k8slite.run_operator(
        "kopf run website_operator.py --all-namespaces --standalone",
        service_account="default/website-operator",
        cwd=HERE,
    )


def test_a_website_runs_is_backed_up_and_leaves_nothing(k8slite, operator):
    k8slite.apply(HERE / "website.yaml")
    k8slite.wait_for("website/blog", fields={"status.readyReplicas": 2})

    k8slite.wait_for("cronjob/blog-backup")
    k8slite.advance("11m")
    assert len([job for job in k8slite.list("jobs") if job["status"].get("succeeded")]) >= 2

    k8slite.delete("website/blog")
    k8slite.wait_for_all("pods", count=0)
    assert [request for request in operator.requests() if request.code == 403] == []


def test_a_change_is_noticed_that_was_made_while_the_operator_was_down(k8slite, operator):
    k8slite.apply(HERE / "website.yaml")
    k8slite.wait_for("website/blog", fields={"status.readyReplicas": 2})

    operator.kill()
    k8slite.patch("website/blog", {"spec": {"replicas": 3}})
    operator.start()

    k8slite.wait_for("website/blog", fields={"status.readyReplicas": 3})
