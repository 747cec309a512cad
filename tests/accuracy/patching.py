"""Applies the component of a suite's report as a user would: with kustomize."""

import shutil
import subprocess
import tempfile
from pathlib import Path

import yaml

PASSES = 3
"""How often patched software must pass. A flaw that passes one run in four then has a 2% chance."""


def patched(objects, component, namespace=""):
    """Return the objects as `kubectl kustomize` builds them with a component, if that exists."""
    if not (Path(component) / "kustomization.yaml").exists():
        return list(objects)
    with tempfile.TemporaryDirectory() as name:
        overlay = Path(name)
        shutil.copytree(component, overlay / "fixes")
        (overlay / "objects.yaml").write_text(yaml.safe_dump_all(objects))
        settings = {"resources": ["objects.yaml"], "components": ["fixes"]}
        settings |= {"namespace": namespace} if namespace else {}
        (overlay / "kustomization.yaml").write_text(yaml.safe_dump(settings))
        built = subprocess.run(["kubectl", "kustomize", name], capture_output=True, text=True)
    assert built.returncode == 0, built.stderr
    return list(yaml.safe_load_all(built.stdout))
