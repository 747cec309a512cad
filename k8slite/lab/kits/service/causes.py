"""The causes of availability failures. docs/testing/services.md lists them."""

from __future__ import annotations

from k8slite.lab.journal.diagnosis import Causes


class ServiceCause(Causes):
    SAME_NODE = (
        "sameNode",
        "All ready replicas were on the node that was lost.",
    )
    SAME_ZONE = (
        "sameZone",
        "All ready replicas were in the zone that was lost.",
    )
    SINGLE_REPLICA = (
        "singleReplica",
        "A fault hit the Service's only replica.",
    )
    NO_BUDGET = (
        "noBudget",
        "The last ready replicas were evicted, and no PodDisruptionBudget selected them.",
    )
    WEAK_BUDGET = (
        "weakBudget",
        "The last ready replicas were evicted, which their PodDisruptionBudget allowed.",
    )
    DRAIN_BLOCKED = (
        "drainBlocked",
        "A drain failed because a budget allowed no disruption, had the condition SyncFailed, or "
        "overlapped with another budget.",
    )
    UNSCHEDULABLE = (
        "unschedulable",
        "The scheduler found no node for a replacement.",
    )
    READINESS_PROBE = (
        "readinessProbe",
        "The Service had no ready endpoint, because all readiness probes failed.",
    )
    NO_ENDPOINTS = (
        "noEndpoints",
        "The Service had no ready endpoint, for the reason given.",
    )
    NO_MATCH = (
        "noMatch",
        "The Service had no endpoint although one of its pods was Ready, as after a change of "
        "labels or of a named port.",
    )
    MULTI_ATTACH = (
        "multiAttach",
        "A replacement waited for a ReadWriteOnce volume that another node used. A rollout with "
        "`mustFinish` also fails if the replacement got the volume only because it happened to "
        "land on the same node.",
    )
    UNREADY_ENDPOINT = (
        "unreadyEndpoint",
        "The pod was not Ready, but its Service sets `publishNotReadyAddresses`.",
    )
    JOB_POD = (
        "jobPod",
        "The Service's selector also matched the pod of a Job.",
    )
    TERMINATING_POD = (
        "terminatingPod",
        "The pod still got new connections after SIGTERM or its preStop hook had stopped it.",
    )
    HOOK_FAILED = (
        "hookFailed",
        "The pod's preStop or postStart hook failed.",
    )
    CONTAINER_EXITED_FIRST = (
        "containerExitedFirst",
        "Another container of the pod stopped before the server.",
    )
    MISSED_SIGTERM = (
        "missedSigterm",
        "The server was not process 1, never got SIGTERM, and was killed with its container.",
    )
    LAUNCHER_EXITED_FIRST = (
        "launcherExitedFirst",
        "The server was killed because process 1 exited without waiting for it.",
    )
    DROPPED_REQUESTS = (
        "droppedRequests",
        "After SIGTERM, the pod failed requests that were already open, or cut its connections.",
    )
    REFUSED_REQUESTS = (
        "refusedRequests",
        "After SIGTERM, the pod answered new requests on open connections with an error, or "
        "closed those connections while it kept running.",
    )
    IGNORED_SIGTERM = (
        "ignoredSigterm",
        "The grace period ended while the pod was still accepting new requests.",
    )
    GRACE_PERIOD = (
        "gracePeriod",
        "The grace period ended while the pod was still finishing open requests, or running its "
        "preStop hook.",
    )
    NOT_LISTENING = (
        "notListening",
        "The pod was Ready, but had refused every connection since it started.",
    )
    NOT_SERVING = (
        "notServing",
        "The pod was Ready, but had failed every request since it started.",
    )
    LIVENESS_PROBE = (
        "livenessProbe",
        "A container restarted because its liveness probe timed out, was refused or answered with"
        " an error.",
    )
    STARTUP_PROBE = (
        "startupProbe",
        "A container restarted because its startup probe did not succeed in time.",
    )
    OOM_KILLED = (
        "oomKilled",
        "A container restarted because it ran out of memory.",
    )
    CRASHED = (
        "crashed",
        "A container restarted because it exited. The cause quotes the end of its log.",
    )
    NOT_NOTICED = (
        "notNoticed",
        "The pod was down or frozen, but was still an endpoint.",
    )
    STALE_UPSTREAM = (
        "staleUpstream",
        "A proxy's gateway errors began when a pod stopped, and lasted over ten seconds although "
        "other pods were ready.",
    )
    STALE_CONNECTION = (
        "staleConnection",
        "Requests failed when a dependency's pod stopped, although the pod no longer got new "
        "connections.",
    )
    NEEDS_DEPENDENCY = (
        "needsDependency",
        "The pod began to fail during another Service's outage.",
    )
    NO_RECONNECT = (
        "noReconnect",
        "The pod still failed ten seconds after another Service's outage had ended.",
    )
