"""Runs kubectl and k8slite as a user would."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import attrs
import trio

from k8slite.cluster import control
from k8slite.demo.show import GuaranteeViolated, Show
from raftkv.base.python import module_command

__all__ = ["Tools", "find_kubectl"]


def find_kubectl() -> str:
    """kubectl from PATH, or from the Python interpreter's directory. Raises GuaranteeViolated."""
    beside = str(Path(sys.executable).parent)
    found = shutil.which("kubectl") or shutil.which("kubectl", path=beside)
    if found is None:
        raise GuaranteeViolated("kubectl is not installed: `make setup` installs it")
    return found


@attrs.frozen
class Tools:
    """Commands for one cluster. `environment`: contains its home directory and kubeconfig."""

    show: Show
    name: str
    socket: Path
    environment: dict[str, str]
    kubectl_path: str

    async def kubectl(self, *arguments: str, quiet: bool = False) -> str:
        """Run kubectl, and print the command with its output. Raises GuaranteeViolated."""
        if not quiet:
            self.show.lines(f"$ kubectl {' '.join(arguments)}")
        output, _ = await self._run([self.kubectl_path, *arguments])
        if not quiet:
            self.show.lines(output)
        return output

    async def k8slite(self, *arguments: str) -> str:
        """Run k8slite; return its notices and its output. Raises GuaranteeViolated."""
        command = module_command("k8slite.cli.main", *arguments, "--name", self.name)
        output, errors = await self._run(command)
        notices = [line for line in errors.splitlines() if line.startswith("note: ")]
        return "\n".join([*notices, output])

    async def status(self) -> dict[str, Any]:
        """The result of `k8slite status`, without starting a process. Raises GuaranteeViolated."""
        try:
            return await trio.to_thread.run_sync(control.ask, self.socket, {"op": "status"})
        except (control.NotRunning, control.Refused, TimeoutError) as error:
            raise GuaranteeViolated(f"the supervisor does not answer: {error}") from error

    async def kill(self, target: str) -> str:
        """Kill the target as with `k8slite chaos kill`, without a restart until it is resumed.
        Return the name of the component.
        """
        words = ("chaos", "kill", target, "--for", "inf", "-o", "json")
        answer = json.loads(await self.k8slite(*words))
        component: str = answer["done"][0]["component"]
        return component

    async def _run(self, command: list[str]) -> tuple[str, str]:
        done = await trio.run_process(
            command,
            env={**os.environ, **self.environment},
            stdin=subprocess.DEVNULL,
            capture_stdout=True,
            capture_stderr=True,
            check=False,
        )
        errors = done.stderr.decode(errors="replace")
        if done.returncode:
            words = " ".join(command).replace(
                " ".join(module_command("k8slite.cli.main")), "k8slite"
            )
            raise GuaranteeViolated(
                f"{words.replace(self.kubectl_path, 'kubectl')}: {errors.strip()}"
            )
        return done.stdout.decode(), errors
