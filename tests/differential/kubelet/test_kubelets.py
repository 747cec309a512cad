"""Our kubelet and the real one show the same facts about the same pods."""

import json
import os
import subprocess
import sys

import pytest

from tests.ordinary import PROJECT

pytestmark = [
    pytest.mark.campaign,
    pytest.mark.root,
    pytest.mark.machine,
    pytest.mark.tool("kube-apiserver"),
    pytest.mark.tool("containerd"),
    pytest.mark.tool("etcd"),
]


def facts_of(side):
    command = [sys.executable, "-m", "tests.differential.kubelet", side]
    environment = os.environ | {"CNI_PATH": f"/usr/lib/cni:{sys.prefix}/lib/cni"}
    facts = json.loads(subprocess.check_output(command, cwd=PROJECT, env=environment, timeout=900))
    for fields in facts.values():
        fields.pop("seconds", None)  # they are printed for people, and vary
    return facts


def test_both_kubelets_treat_the_pods_alike():
    real = facts_of("kubernetes")
    # The two would also agree if nothing had happened to the pods.
    assert real["http-port-name"]["events"]
    assert real["closed-port"]["restarted"]
    assert real["killed-soon"]["delayed"] == [False, False, True]
    assert real["refreshed-despite-finalizer"]["at the periodic sync"]
    assert facts_of("k8slite") == real
