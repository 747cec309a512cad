"""Real kubectl, in every version on PATH: the transcripts `kubectl/*.txt`."""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
import subprocess
import uuid
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.clients.transcript import check, parse
from tests.k8slite.cluster.real import Cluster
from tests.needs import missing_tool
from tests.waiting import eventually

pytestmark = [pytest.mark.machine, pytest.mark.slow]

STORIES = Path(__file__).parent / "kubectl"


def kubectls() -> dict[str, str]:
    """version -> executable, of every kubectl on PATH."""
    found: dict[str, str] = {}
    for directory in os.get_exec_path():
        path = shutil.which("kubectl", path=directory)
        if path is not None:
            said = subprocess.run(
                [path, "version", "--client", "-o", "json"], capture_output=True, text=True
            )
            version = json.loads(said.stdout)["clientVersion"]["gitVersion"]
            found.setdefault(version.partition("-")[0], path)
    return found


KUBECTLS = kubectls()
*OLDER, NEWEST = sorted(KUBECTLS) or ["kubectl"]
BEFORE_A_RELEASE = (pytest.mark.long, pytest.mark.campaign)


@pytest.fixture(params=[*(pytest.param(each, marks=BEFORE_A_RELEASE) for each in OLDER), NEWEST])
def shell(request: pytest.FixtureRequest, running: Cluster, tmp_path: Path) -> dict[str, str]:
    """The environment of a shell: one kubectl, and a context with a namespace of its own."""
    if request.param not in KUBECTLS:
        missing_tool("kubectl")
    namespace = f"t-{uuid.uuid4().hex[:8]}"
    running.get("/api/v1/namespaces", {"metadata": {"name": namespace}})
    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    assert eventually(lambda: running.get(accounts)["items"])
    config: dict[str, Any] = yaml.safe_load(running.layout.kubeconfig.read_text())
    config["contexts"][0]["context"]["namespace"] = namespace
    (tmp_path / "config").write_text(yaml.safe_dump(config))
    server = config["clusters"][0]["cluster"]
    ca = base64.b64decode(server["certificate-authority-data"])
    (tmp_path / "ca.crt").write_bytes(ca)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/kubectl").symlink_to(KUBECTLS[request.param])
    return {
        "PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}",
        "HOME": str(tmp_path),
        "KUBECONFIG": str(tmp_path / "config"),
        "NAMESPACE": namespace,
        "SERVER": server["server"],
        "CA": str(tmp_path / "ca.crt"),
    }


@pytest.mark.long
@pytest.mark.parametrize("story", sorted(path.stem for path in STORIES.glob("*.txt")))
def test_kubectl_says_what_is_there(story: str, shell: dict[str, str]) -> None:
    check(STORIES / f"{story}.txt", shell, STORIES / "files")


def test_the_table_is_long() -> None:
    commands = [s.command for p in STORIES.glob("*.txt") for s in parse(p.read_text())]
    verbs = {verb for each in commands for verb in re.findall(r"kubectl ([a-z-]+)", each)}
    assert len(commands) > 300
    assert len(verbs) > 35
