"""Builds the scenario of each database test. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.api.meta import Obj
from k8slite.grammar.fields import duration_text
from k8slite.lab.checkers.histories.database_runs import fencing_lag
from k8slite.lab.checkers.histories.losses import LossLimit
from k8slite.lab.tools.suites.database.discovery import Database
from k8slite.lab.tools.suites.shared.plans import SuiteTest

QUESTIONS: Final = {
    "crash": "What is lost when the primary's process is killed, and restarts at once?",
    "replace": "What is lost when each pod is replaced in turn, beginning with the primary?",
    "node": "What is lost when the primary's node dies, and later comes back?",
    "partition": "Does a primary that is cut off stop acknowledging writes?",
    "outage": "What is lost when all pods are deleted at once?",
    "disk-loss": "What is lost when the primary comes back with an empty volume?",
}
APP: Final = "db"
LOAD: Final = "data"
PRIMARY: Final = f"leader:{APP}"
BASELINE_SECONDS: Final = 3.0
FAILOVER_SECONDS: Final = 75.0
"""How long to wait for a successor. An operator may first wait for the node to become unready."""
SENTINEL_SECONDS: Final = 30.0
"""How long Sentinel gets for a failover, after its `down-after-milliseconds`."""
FENCING_SECONDS: Final = 10.0
"""How long a cut-off primary may go on after its successor has begun, unless it says otherwise."""
MARGIN_SECONDS: Final = 5.0
RECOVERY_SECONDS: Final = 120.0
REPLACE_SECONDS: Final = 180.0

Step = dict[str, Any]


@attrs.frozen(kw_only=True)
class Options:
    """The flags that shape the scenarios."""

    max_loss: LossLimit = attrs.Factory(LossLimit)
    max_outage: float | None = None
    primary: str = ""
    """A label selector for the primary, instead of asking the servers."""
    env: Mapping[str, str] = attrs.Factory(dict)


def plan_tests(
    database: Database, options: Options, kinds: Sequence[str], *, nodes: int, runtime: str
) -> Iterator[SuiteTest]:
    """Yield the tests of these kinds."""
    primary = database.primary
    login = {**database.login.env, "CLIENT_TIMEOUT": "2"}
    member = {**login, "CLIENT_PORT": str(primary.port), **options.env}
    rule = (
        {"label": options.primary}
        if options.primary
        else {"database": primary.engine, "env": member}
    )
    app = {"name": APP, "pods": f"{primary.pod.namespace}/{database.selector}", "leader": rule}
    load = {
        "name": LOAD,
        "client": _client(database, {**login, **options.env}),
        "concurrency": max(2, len(database.members)),
        "direct": True,
        "cleanUp": True,
        "maxLoss": options.max_loss.written(),
    }
    if options.max_outage:
        load["maxOutage"] = duration_text(options.max_outage)
    for kind in (kind for kind in QUESTIONS if kind in kinds):
        if reason := _why_not(kind, database, nodes, runtime):
            yield SuiteTest(kind, kind, skipped=reason)
            continue
        spec = {
            "description": QUESTIONS[kind],
            "backgroundLoad": False,
            "apps": [app],
            "load": [{"set": load}],
            "steps": [_wait(BASELINE_SECONDS), *_steps(kind, database)],
            "recoveryTimeout": duration_text(RECOVERY_SECONDS + _probe_seconds(database)),
        }
        caveats = list(_crash_caveats(database)) if kind == "crash" else []
        yield SuiteTest(kind, kind, spec, caveats=caveats)


def _probe_seconds(database: Database) -> float:
    """How long the probes alone keep healthy members unready, if they start one after another."""

    def delay(container: Obj) -> float:
        probes = (container.get(name) or {} for name in ("startupProbe", "readinessProbe"))
        return max(
            float(probe.get("initialDelaySeconds", 0))
            + float(probe.get("successThreshold", 1) * probe.get("periodSeconds", 0))
            for probe in probes
        )

    specs = (member.pod.obj["spec"] for member in database.members)
    return sum(max(map(delay, spec["containers"])) for spec in specs)


def _crash_caveats(database: Database) -> Iterator[str]:
    if not database.container:
        yield "all containers were killed: name the database's with --container"
    if database.primary.status.settings.get("appendonly") == "no":
        yield "without `appendonly yes`, a restart that beats the failover can still wipe the data"


def _client(database: Database, login: Mapping[str, str]) -> dict[str, Any]:
    endpoint = database.endpoint
    env = {
        "CLIENT_HOST": endpoint.host,
        "CLIENT_PORT": str(endpoint.port),
        "CLIENT_MEMBER_PORT": str(database.primary.port),
    }
    if database.primary.engine == "mysql":
        env["CLIENT_SKIP_REPLICAS"] = "1"
    if endpoint.group:
        env["CLIENT_MASTER"] = endpoint.group["name"]
        env["CLIENT_SENTINEL_PASSWORD"] = endpoint.sentinels[0].login.password
    use = "redis-sentinel" if endpoint.group else database.primary.engine
    return {
        "use": use,
        "env": {name: value for name, value in (env | dict(login)).items() if value},
    }


def _why_not(kind: str, database: Database, nodes: int, runtime: str) -> str:
    pods = [member.pod for member in database.members]
    is_owned = all(pod.obj["metadata"].get("ownerReferences") for pod in pods)
    if kind in ("replace", "outage", "disk-loss") and not is_owned:
        return "no controller would recreate the pods: run them in a StatefulSet"
    if kind in ("partition", "disk-loss") and len(pods) < 2:
        return "a single member has no replica that could take over"
    if kind == "node" and nodes < 2:
        return "the cluster has only one node: create it with --nodes 3"
    if kind == "partition" and runtime == "process":
        return "pods are plain processes, without their own network: see `k8slite doctor`"
    if kind == "outage" and not database.claims:
        return "the pods have no PersistentVolumeClaims, so deleting them all loses everything"
    if kind == "disk-loss" and not database.primary.data_volumes(database.container):
        return "no volume is known to hold the server's data, and other volumes are never erased"
    return ""


def _steps(kind: str, database: Database) -> list[Step]:
    heal = {"heal": "all"}
    if kind == "crash":
        container = {"container": database.container} if database.container else {}
        return [{"kill": {"target": PRIMARY, **container}}]
    if kind == "replace":
        timeout = duration_text(REPLACE_SECONDS * len(database.members) + _probe_seconds(database))
        return [{"maintenance": {"task": "evict", "allPods": True, "timeout": timeout}}]
    if kind == "node":
        kill = {"kill": {"target": f"leader-node:{APP}", "for": "inf"}}
        return [kill, *_until_failover(database), _wait(BASELINE_SECONDS), heal]
    if kind == "partition":
        is_on_host = database.primary.pod.obj["spec"].get("hostNetwork")
        target = f"leader-node:{APP}" if is_on_host else PRIMARY
        cut = {"partition": {"target": target, "for": "inf"}}
        return [cut, *_until_failover(database), _wait(_fencing_seconds(database)), heal]
    if kind == "outage":
        return [_delete(f"app:{APP}")]
    # A pod whose volume is replaced is recreated too, so that its init containers run again.
    volumes = database.data_volumes
    return [
        {"lose-disk": {"target": PRIMARY, "volumes": volumes, "for": "inf", "name": "disk"}},
        _delete("hit:disk"),
        heal,
    ]


def _until_failover(database: Database) -> list[Step]:
    if len(database.members) == 1:
        return []
    seconds = FAILOVER_SECONDS
    if group := database.endpoint.group:
        seconds = int(group["down-after-milliseconds"]) / 1000 + SENTINEL_SECONDS
    wait = {"until": {"failover": APP}, "timeout": duration_text(seconds), "required": False}
    return [{"wait": wait}]


def _fencing_seconds(database: Database) -> float:
    """How long to stay cut off after the failover, so that a primary with a limit has stopped."""
    lag = fencing_lag(database.primary.status.settings) or FENCING_SECONDS
    return min(lag, FAILOVER_SECONDS) + MARGIN_SECONDS


def _delete(target: str) -> Step:
    return {"maintenance": {"task": "delete-pods", "target": target}}


def _wait(seconds: float) -> Step:
    return {"wait": duration_text(seconds)}
