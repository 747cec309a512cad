"""An image that was pulled with a pull secret needs one in each pod."""

import base64
import json
from types import SimpleNamespace

import pytest
import trio

from k8slite.api.kinds import SECRETS
from k8slite.client.errors import Unreachable
from k8slite.kubelet.containers.pulling import ensure_image
from k8slite.kubelet.problem import StartProblem
from k8slite.kubelet.runtime.interface import Image, RuntimeFailure
from raftkv.base.nursery import open_background
from tests.k8slite.client.fake_api import FakeApi

IMAGE = "registry.test/app:1"


class Node:
    """A kubelet's context, whose runtime pulls from a registry that accepts some passwords."""

    def __init__(self, directory):
        self.api, self.runtime = FakeApi(), self
        self.config = SimpleNamespace(
            pull_records=directory / "pulls", podman_auth=(), docker_config=""
        )
        self.stored = None
        self.accepted = {"right"}
        self.hangs = False

    def event(self, *words):
        pass

    async def image_status(self, image):
        return self.stored

    async def pull_image(self, image, credentials):
        if not self.accepted & ({each.password for each in credentials} or {""}):
            raise RuntimeFailure("401 Unauthorized")
        self.stored = Image("sha256:1", (image,), 1)
        if self.hangs:
            await trio.sleep_forever()
        return self.stored

    def add_secret(self, name, password, uid=""):
        data = {".dockerconfigjson": base64.b64encode(logins(password).encode()).decode()}
        metadata = {"namespace": "a", "name": name, "uid": uid or name}
        kind = "kubernetes.io/dockerconfigjson"
        self.api.add(SECRETS, {"metadata": metadata, "type": kind, "data": data})

    async def start(self, *secrets, policy="IfNotPresent"):
        """Return the reason for which a pod with these secrets waits, or ""."""
        spec = {"imagePullSecrets": [{"name": name} for name in secrets]}
        pod = {"metadata": {"namespace": "a", "uid": f"pod-{len(secrets)}"}, "spec": spec}
        try:
            await ensure_image(self, pod, IMAGE, policy, "c")
        except StartProblem as problem:
            return problem.reason
        return ""


def logins(password):
    return json.dumps({"auths": {"registry.test": {"username": "u", "password": password}}})


@pytest.fixture
async def node(tmp_path):
    made = Node(tmp_path)
    for name, password in (("login", "right"), ("copy", "right"), ("stale", "wrong")):
        made.add_secret(name, password)
    return made


async def test_a_pod_without_a_working_secret_cannot_use_the_image(node):
    assert await node.start("login", "stale") == ""
    assert await node.start() == "ErrImagePull"
    assert await node.start("stale") == "ErrImagePull"
    assert await node.start(policy="Never") == "ErrImageNeverPull"
    assert await node.start("login") == ""


async def test_the_same_login_needs_neither_the_registry_nor_the_api(node):
    async def unreachable(*arguments):
        raise Unreachable("no API server answers")

    assert await node.start("login") == ""
    node.accepted = set()
    assert await node.start("copy", policy="Never") == ""
    node.api = SimpleNamespace(get=unreachable)
    assert await node.start("login") == ""
    assert await node.start("stale") == "ErrImagePull"


async def test_an_image_is_not_free_before_its_pull_is_recorded(node):
    node.hangs = True
    async with open_background() as nursery:
        nursery.start_soon(node.start, "login")
        while node.stored is None:
            await trio.sleep(0.001)
        assert await node.start() == "ErrImagePull"
    assert await node.start() == "ErrImagePull", "the kubelet has ended during the pull"


async def test_an_image_from_before_the_records_stays_free(node):
    node.stored = Image("sha256:1", (IMAGE,), 1)
    assert await node.start("login", policy="Always") == ""
    assert await node.start(policy="Never") == ""


async def test_a_loaded_image_is_free(node):
    assert await node.start("login") == ""
    node.stored = Image("sha256:1", (IMAGE,), 1, loaded=True)
    assert await node.start(policy="Never") == ""


async def test_an_image_that_the_users_login_can_pull_is_free(node, tmp_path):
    assert await node.start("login") == ""
    (tmp_path / "config.json").write_text(logins("right"))
    node.config.docker_config = str(tmp_path / "config.json")
    assert await node.start() == ""
    node.accepted = set()
    assert await node.start(policy="Never") == ""
