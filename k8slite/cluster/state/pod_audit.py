"""The files of the audit log that tells a chaos test which pod made each API write.

API servers write it only while a switch file exists, so other clusters pay nothing. A cluster with
its own audit policy keeps that policy, and tests read its ordinary audit log instead.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout

POLICY: Final = Path(__file__).with_name("pod-audit-policy.yaml")
SUFFIX: Final = "-audit.log"


def directory_of(layout: Layout, spec: ClusterSpec) -> Path:
    return layout.logs if spec.audit_policy_file else layout.socket.parent


def log_of(server: str, layout: Layout, spec: ClusterSpec) -> Path:
    return directory_of(layout, spec) / f"{server}{SUFFIX}"


def switch_file(layout: Layout) -> Path:
    return layout.socket.with_name("audit-pods")
