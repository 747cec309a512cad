"""Carries out the commands of a story, as the user and as the kubelet."""

from __future__ import annotations

import trio
import yaml

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, PODS, by_name
from k8slite.api.meta import deleting, format_time, name
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.controllers.workloads.daemonset import node_of
from k8slite.controllers.workloads.pods import is_active, is_ready

NODES = ("node-1", "node-2")
DOMAIN = ".example.com"
DEFAULTS = """
Deployment: &replicated
  spec:
    replicas: 2
    selector: &selector {matchLabels: &labels {app: app}}
    template: &template
      metadata: {labels: *labels}
      spec: {nodeName: node-1, containers: &containers [{name: app, image: v1}]}
ReplicaSet: *replicated
StatefulSet: *replicated
ReplicationController: {spec: {replicas: 2, template: *template}}
DaemonSet:
  spec:
    selector: *selector
    template: {metadata: {labels: *labels}, spec: {containers: *containers}}
Job: {spec: {template: {spec: {nodeName: node-1, restartPolicy: Never, containers: *containers}}}}
PodDisruptionBudget: {spec: {selector: *selector}}
ResourceQuota: {spec: {}}
Service: {spec: {ports: [{port: PORT}]}}
EndpointSlice: {metadata: {labels: {kubernetes.io/service-name: app}}, addressType: IPv4}
APIService:
  spec:
    group: GROUP
    version: v1
    groupPriorityMinimum: 100
    versionPriority: 100
    insecureSkipTLSVerify: true
    service: {namespace: NAMESPACE, name: app, port: PORT}
"""


def definition(group, word, **names):
    """Return a CRD whose names derive from `word`, except for those in `names`."""
    schema = {"openAPIV3Schema": {"type": "object"}}
    names = {"plural": f"{word}s", "singular": word, "kind": word.title(), **names}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": group, "scope": "Cluster", "names": names, "versions": versions}
    return {"metadata": {"name": f"{word}s.{group}"}, "spec": spec}


class Player:
    """Plays one story. The verbs for pods take a number of pods, by default all that qualify."""

    def __init__(self, api, host, namespace, placeholders):
        self._api, self._host, self._namespace = api, host, namespace
        self._placeholders = {"GROUP": namespace + DOMAIN, "NAMESPACE": namespace, **placeholders}

    async def play(self, step):
        """Run commands of the form `VERB ARGUMENT... {KEYWORD: VALUE}`."""
        for command in self._filled(step).split(" & "):
            words, brace, rest = command.partition("{")
            verb, *arguments = words.split()
            await getattr(self, verb)(*arguments, **yaml.safe_load(brace + rest) or {})

    async def define(self, *words, **names):
        async with trio.open_nursery() as nursery:
            for word in words:
                crd = definition(self._namespace + DOMAIN, word, **names)
                nursery.start_soon(self._api.create, CUSTOM_RESOURCE_DEFINITIONS, crd)

    async def create(self, word, own, spec=None):
        kind, _, namespace = self._target(word, own)
        obj = yaml.safe_load(self._filled(DEFAULTS))[kind.kind]
        obj.setdefault("metadata", {})["name"] = own
        if spec:
            obj["spec"] |= spec
        await self._api.create(kind, obj, namespace=namespace)

    async def patch(self, word, own, **patch):
        await self._api.patch(*self._target(word, own), patch)

    async def scale(self, word, replicas):
        await self.patch(word, "app", spec={"replicas": int(replicas)})

    async def image(self, word, image):
        containers = [{"name": "app", "image": image}]
        await self.patch(word, "app", spec={"template": {"spec": {"containers": containers}}})

    async def delete(self, word, own, propagation=None):
        await self._api.delete(*self._target(word, own), propagation=propagation)

    async def wait(self, seconds):
        await trio.sleep(int(seconds))

    async def ready(self, count=None):
        for pod in await self._pods(lambda pod: is_active(pod) and not is_ready(pod), count):
            if not pod["spec"].get("nodeName"):
                binding = {"apiVersion": "v1", "kind": "Binding", "target": {"name": node_of(pod)}}
                binding["metadata"] = {"name": name(pod), "namespace": self._namespace}
                await self._api.create(PODS, binding, name=name(pod), subresource="binding")
            await self._report(pod, "Running", ready=True)

    async def unready(self, count=None):
        for pod in await self._pods(is_active, count):
            await self._report(pod, "Running")

    async def succeed(self, count=None):
        for pod in await self._pods(is_active, count):
            await self._report(pod, "Succeeded")

    async def fail(self, count=None):
        for pod in await self._pods(is_active, count):
            await self._report(pod, "Failed")

    async def evict(self, count=None):
        """Delete pods gracefully. They stay until `reap`."""
        for pod in await self._pods(is_active, count):
            await self.delete("pod", name(pod))

    async def reap(self, count=None):
        """Stop and remove terminating pods."""
        for pod in await self._pods(deleting, count):
            with ignoring(NOT_FOUND):
                await self._report(pod, "Failed")
                await self._api.delete(PODS, name(pod), self._namespace, grace_period_seconds=0)

    async def _pods(self, qualifies, count):
        pods = filter(qualifies, (await self._api.list(PODS, self._namespace)).items)
        return sorted(pods, key=name)[: count and int(count)]

    async def _report(self, pod, phase, ready=False):
        now = format_time(self._host.now())
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
        status = {"phase": phase, "conditions": [condition]}
        if phase != "Running":
            state = {"terminated": {"exitCode": int(phase == "Failed"), "finishedAt": now}}
            status["containerStatuses"] = [{"name": "app", "state": state}]
        target = self._target("pod", name(pod))
        await self._api.patch(*target, {"status": status}, subresource="status")

    def _target(self, word, own):
        kind = by_name(word)
        return kind, own, self._namespace if kind.namespaced else None

    def _filled(self, text):
        for placeholder, value in self._placeholders.items():
            text = text.replace(placeholder, str(value))
        return text
