"""Custom resources wait for an operator that registers its webhooks at run time."""

from types import SimpleNamespace

import trio

from k8slite.lab.objects.admission import REGISTER_SECONDS, Admission


def cluster_with_operator(resource):
    """An Admission, and the Deployment of a starting operator that may create `resource`."""
    metadata = {"name": "operator", "namespace": "default"}
    operator = {"metadata": metadata, "spec": {"template": {"spec": {"containers": []}}}}
    role = {"metadata": metadata, "rules": [{"resources": [resource], "verbs": ["create"]}]}
    binding = {
        "metadata": metadata,
        "roleRef": {"kind": "ClusterRole", "name": "operator"},
        "subjects": [{"kind": "ServiceAccount", "name": "default", "namespace": "default"}],
    }
    objects = {"Deployment": [operator], "ClusterRole": [role], "ClusterRoleBinding": [binding]}

    async def list_kind(kind):
        return SimpleNamespace(items=objects.get(kind.kind, []))

    return Admission(SimpleNamespace(list=list_kind)), operator


async def test_an_operator_gets_time_to_register_webhooks_after_it_is_ready(autojump_clock):
    admission, operator = cluster_with_operator("mutatingwebhookconfigurations")
    await trio.sleep(10 * REGISTER_SECONDS)
    assert "operator" in await admission.starting_registrar()
    operator["status"] = {"readyReplicas": 1}
    admission.refresh()
    await trio.sleep(REGISTER_SECONDS - 1)
    assert "operator" in await admission.starting_registrar()
    await trio.sleep(2)
    assert await admission.starting_registrar() == ""


async def test_an_operator_that_may_not_register_webhooks_is_not_awaited():
    admission, _ = cluster_with_operator("configmaps")
    assert await admission.starting_registrar() == ""
