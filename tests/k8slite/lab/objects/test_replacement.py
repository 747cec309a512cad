"""Replacing the pods of an operator one at a time."""

from types import SimpleNamespace

from k8slite.api.status import ApiError
from k8slite.lab.objects.replacement import Replacer
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.pods import PodInfo


class Operator:
    """An API whose operator recreates each pod, and protects db-1 with a disruption budget."""

    def __init__(self):
        self.pods = {name: self.pod(name, "old", "True") for name in ("db-0", "db-1")}
        self.removals = []

    def pod(self, name, generation, ready):
        owner = {"apiVersion": "example.com/v1", "kind": "Cluster", "controller": True}
        metadata = {"namespace": "default", "name": name, "uid": f"{name}-{generation}"}
        return {
            "metadata": {**metadata, "labels": {"app": "db"}, "ownerReferences": [owner]},
            "spec": {"nodeName": "node-1"},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        }

    async def list(self, *_, **__):
        items = list(self.pods.values())
        for name, pod in self.pods.items():  # each new pod is seen unready once
            self.pods[name] = self.pod(name, pod["metadata"]["uid"][-3:], "True")
        return SimpleNamespace(items=items)

    def remove(self, how, name):
        assert all(pod["status"]["conditions"][0]["status"] == "True" for pod in self.pods.values())
        self.removals.append((how, name))
        self.pods[name] = self.pod(name, "new", "False")

    async def create(self, kind, eviction, name, subresource):
        if name == "db-1":
            raise ApiError(429, "TooManyRequests", "the budget forbids it")
        self.remove("evicted", name)

    async def delete(self, kind, name, namespace, uid):
        self.remove("deleted", name)


async def test_a_pod_that_a_budget_protects_is_deleted_and_the_others_are_evicted(autojump_clock):
    operator = Operator()
    pods = PodInfo.of(reversed(operator.pods.values()))
    gone = []
    remarks = []
    app = App(name="db", pods="default/app=db")
    await Replacer(app, operator, gone.append, remarks.append).replace_in_turn(pods)
    assert ["budget forbade the eviction of db-1" in remark for remark in remarks] == [True]
    assert operator.removals == [("deleted", "db-1"), ("evicted", "db-0")]
    assert gone == pods
