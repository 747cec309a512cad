"""Decides how many jobs can run side by side. Every default for parallelism comes from here."""

from __future__ import annotations

import math
import os
import time
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from k8slite.lab.experiments.experiment import Experiment
from k8slite.lab.scenario.format import mapping_of
from raftkv.base.linux.limits import available_memory, cpu_quota

CLUSTER_BYTES: Final = 1 << 30
"""The memory to allow for a cluster, half of which is for the user's pods."""
UPSTREAM_BYTES: Final = 2 << 30
SIMULATION_BYTES: Final = 256 << 20
LIGHT_CLUSTER_BYTES: Final = 256 << 20
"""A generous guess of the memory of a light cluster with its operator."""
CPUS_PER_START: Final = 2
JOBS_MIN: Final = 2
"""So many jobs run even without idle CPUs, or other programs would make a command very slow."""
IDLE_CPUS: Final = 0.5
"""So much idle CPU time admits another job, whatever keeps the rest busy."""
SAMPLE_SECONDS: Final = 1.0
SHARED: Final = ("hostPort", "hostNetwork")

CpuSample = tuple[float, float]
"""A monotonic time, and the seconds for which this process's CPUs had been idle by then."""


def usable_cpus() -> float:
    return min(len(os.sched_getaffinity(0)), cpu_quota())


def jobs_max(per_cpu: float, job_bytes: int) -> int:
    """Return how many jobs the CPU quota and the available memory allow, but at least one."""
    return max(1, int(min(per_cpu * usable_cpus(), available_memory() / job_bytes)))


def clusters_max(per_cpu: float, *, is_upstream: bool) -> int:
    """Return how many clusters of real processes fit."""
    return jobs_max(per_cpu, UPSTREAM_BYTES if is_upstream else CLUSTER_BYTES)


def cores() -> int:
    """Return how many simulations fit, each of which keeps one CPU busy."""
    return jobs_max(1, SIMULATION_BYTES)


def sample_cpus() -> CpuSample:
    ours = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    with open("/proc/stat") as file:
        ticks = sum(int(row[4]) for row in map(str.split, file) if row[0] in ours)
    return time.monotonic(), ticks / os.sysconf("SC_CLK_TCK")


def has_room(before: CpuSample, after: CpuSample, clusters: int, enough: float = math.inf) -> bool:
    """Whether another cluster fits beside so many, which ran between the two samples.

    It needs memory, and as many idle CPUs as each of the others kept busy, or `enough` of them.
    """
    idle = (after[1] - before[1]) / (after[0] - before[0])
    busy = len(os.sched_getaffinity(0)) - idle
    return idle >= min(busy / clusters, enough) and available_memory() >= CLUSTER_BYTES


@attrs.define
class Admission:
    """Decides whether a pool may start another job, of at most `limit` at once.

    A job mostly waits, but starting a cluster keeps two CPUs busy for seconds. The starts are
    therefore staggered, so that they do not starve the jobs that are already running.
    """

    limit: int
    is_adaptive: bool = False
    """Whether a job also waits for idle CPU time."""
    spare: int = 0
    """How many jobs may start beyond the limit, if there is idle CPU time, only to set up."""
    _sample: CpuSample = attrs.field(default=(0.0, 0.0), init=False)
    _sampled_with: tuple[int, int] | None = attrs.field(default=None, init=False)

    def admits(self, running: int, starting: int) -> bool:
        """`starting` counts the running jobs whose clusters are not up yet."""
        if (self.is_adaptive or self.spare) and self._sampled_with != (running, starting):
            # An older sample would describe another set of clusters.
            self._sampled_with = running, starting
            self._sample = sample_cpus()
        if running >= self.limit + self.spare:
            return False
        if starting and starting >= usable_cpus() // CPUS_PER_START:
            return False
        if running < self.limit and (not self.is_adaptive or running < JOBS_MIN):
            return True
        if time.monotonic() < self._sample[0] + SAMPLE_SECONDS:
            return False
        before = self._sample
        self._sample = sample_cpus()
        return has_room(before, self._sample, running, IDLE_CPUS)


def why_alone(experiment: Experiment) -> str:
    """Say what two clusters of this experiment could share on the host, or return ""."""
    spec = experiment.spec
    scenario = experiment.scenario
    if spec is None or not experiment.is_new:
        return "no cluster is started"
    if spec.publish or spec.backend.is_external or scenario.cluster.options.get("port"):
        return "the cluster uses fixed ports"
    if spec.endpoint or spec.node_cidr.endswith("/24"):
        return "the cluster uses a fixed subnet"
    if spec.runtime != "oci" and scenario.setup:
        return "pods are not containers"
    if any(not mount.read_only for n in spec.node_numbers for mount in spec.mounts_of(n)):
        return "the nodes can write to a mount of this machine"
    document = mapping_of(scenario)
    shared = SHARED if spec.isolated_nodes else ("hostPath", *SHARED)
    return next((f"the manifests use {word}" for word in shared if mentions(document, [word])), "")


def mentions(data: object, words: Sequence[str]) -> bool:
    """Whether a document sets a field with one of these names, or a command in it has the word."""
    if isinstance(data, Mapping):
        if data.get("kind") == "CustomResourceDefinition":
            return False  # a schema that embeds a pod's names every field
        return any(
            (key in words and value is not False) or mentions(value, words)
            for key, value in data.items()
        )
    if isinstance(data, list | tuple):
        return any(mentions(item, words) for item in data)
    return isinstance(data, str) and any(word in data for word in words)
