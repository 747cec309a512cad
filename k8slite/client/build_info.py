"""`kubernetes_build_info`, which every Kubernetes component exports."""

from __future__ import annotations

from typing import Final

from k8slite.api.version import VERSION
from raftkv.base.prometheus import Metrics

LABELS: Final = {
    "build_date": VERSION["buildDate"],
    "compiler": VERSION["compiler"],
    "git_commit": VERSION["gitCommit"],
    "git_tree_state": VERSION["gitTreeState"],
    "git_version": VERSION["gitVersion"],
    "go_version": VERSION["goVersion"],
    "major": VERSION["major"],
    "minor": VERSION["minor"],
    "platform": VERSION["platform"],
}


def export_build_info(metrics: Metrics) -> None:
    metrics.describe({"kubernetes_build_info": "The component's version, as labels."})
    metrics.gauge("kubernetes_build_info", tuple(LABELS), lambda: {tuple(LABELS.values()): 1})
