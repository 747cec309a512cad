"""Builds the scenario of each database test. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.api.meta import Obj
from k8slite.grammar.fields import duration_text
from k8slite.lab.engines.broker import Broker
from k8slite.lab.kits.database.losses import NO_LOSS, LossLimit
from k8slite.lab.kits.database.runs import unsynced_by
from k8slite.lab.kits.database.suite.discovery import Database
from k8slite.lab.kits.database.suite.managers import eviction_seconds
from k8slite.lab.objects.shared_claims import HOSTNAME, REQUIRED
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.targets.notation import write_target
from k8slite.lab.targets.places import nodes_target
from k8slite.lab.targets.pods import PodInfo

QUESTIONS: Final = {
    "crash": "What is lost when the primary's process is killed, and restarts at once?",
    "replace": "What is lost when each pod is replaced in turn, beginning with the primary?",
    "node": "What is lost when the primary's node dies, and later comes back?",
    "partition": "Does a primary that is cut off stop acknowledging writes?",
    "outage": "What is lost when all pods are deleted at once?",
    "power": "What is lost when all members lose power, and their nodes return one by one?",
    "disk-loss": "Do a follower and then the primary rejoin after losing their volumes?",
    "freeze": "Does a primary that hangs, and wakes up after the failover, step down?",
    "drain": "What is lost when the primary's node is drained for maintenance?",
    "operator": "Does a replica take over when the failover manager dies with the primary?",
}
APP: Final = "db"
LOAD: Final = "data"
PRIMARY: Final = f"leader:{APP}"
BASELINE_SECONDS: Final = 3.0
PRIMARY_NODE: Final = f"leader-node:{APP}"
NODE_TESTS: Final = ("node", "partition", "drain", "operator")
"""The tests that hit everything on the primary's node."""
POWER_TESTS: Final = ("node", "power", "operator")
PRIMARY_DISK: Final = "disk"
FAILOVER_TESTS: Final = ("node", "partition", "freeze", "operator")
"""The tests that keep the primary away until it has a successor."""
FAILOVER_SECONDS: Final = 180.0
"""How long to wait for a successor. An operator may first wait for the node to become unready."""
FENCING_SECONDS_MAX: Final = 75.0
MONITOR_SECONDS: Final = 30.0
"""How long a monitor gets for a failover, after it has noticed the failure."""
FENCING_SECONDS: Final = 10.0
"""How long a cut-off primary may go on after its successor has begun, unless it says otherwise."""
MARGIN_SECONDS: Final = 5.0
RECOVERY_SECONDS: Final = 120.0
REJOIN_SECONDS: Final = 60.0
NOTICE_SECONDS: Final = 15.0
"""How long a failover manager gets to learn that it can promote a member that has rejoined."""
REPLACE_SECONDS: Final = 180.0
RETURN_SECONDS: Final = 15.0
"""The time between the returns of two nodes, in which the earlier members start on their own."""

Step = dict[str, Any]
HEAL: Final[Step] = {"heal": "all"}


@attrs.frozen(kw_only=True)
class Options:
    """The flags that shape the scenarios."""

    max_loss: LossLimit = attrs.Factory(LossLimit)
    max_outage: float | None = None
    primary: str = ""
    """A label selector for the primary, instead of asking the servers."""
    env: Mapping[str, str] = attrs.Factory(dict)
    failover: str = "auto"
    """`required`, `optional`, or `auto` to require it if discovery finds a failover manager."""
    failover_timeout: float | None = None
    why_no_power_loss: str = "the volumes are not on virtual disks"
    """Why a dead node keeps its unsynced data, or "" if it loses them."""
    is_users_cluster: bool = False

    def failover_manager(self, database: Database) -> str:
        """Who must replace a failed primary, or "" if the database may pass without a failover."""
        if self.failover == "optional" or len(database.members) < 2:
            return ""
        fallback = "its failover manager" if self.failover == "required" else ""
        return database.failover_manager or fallback

    def failover_seconds(self, database: Database) -> float:
        group = database.monitoring.group if database.monitoring else None
        detection = group.detection_seconds if group else _detection_seconds(database)
        return self.failover_timeout or max(FAILOVER_SECONDS, detection + MONITOR_SECONDS)


def plan_tests(
    database: Database, options: Options, kinds: Sequence[str], *, nodes: int, runtime: str
) -> Iterator[SuiteTest]:
    """Yield the tests of these kinds."""
    for kind in (kind for kind in QUESTIONS if kind in kinds):
        if reason := _why_not(kind, database, nodes, runtime):
            yield SuiteTest(kind, kind, skipped=reason)
            continue
        spec = {
            "description": QUESTIONS[kind],
            "backgroundLoad": False,
            "apps": list(_apps(database, options)),
            "load": [{"database": _load(kind, database, options)}],
            "steps": [_wait(BASELINE_SECONDS), *_steps(kind, database, options)],
            "recoveryTimeout": duration_text(RECOVERY_SECONDS + _probe_seconds(database)),
        }
        if expect := list(_expectations(kind, database, options)):
            spec["expect"] = expect
        yield SuiteTest(kind, kind, spec, caveats=list(_caveats(kind, database, options)))


def _login_env(database: Database, options: Options) -> dict[str, str]:
    return {**database.login.env, "CLIENT_TIMEOUT": "2", **database.assumed, **options.env}


def _apps(database: Database, options: Options) -> Iterator[dict[str, Any]]:
    """Yield the database, and its failover managers, whose logs the report thereby gets."""
    primary = database.primary
    env = {"CLIENT_PORT": str(primary.port), **_login_env(database, options)}
    rule: Step = {"database": primary.engine, "env": env}
    if options.primary:
        rule = {"label": options.primary}
    elif database.engine.creates_data or database.client:
        rule = {"client": True}
    yield {"name": APP, "pods": f"{primary.pod.namespace}/{database.selector}", "leader": rule}
    if database.operator:
        yield {"name": "operator", "pods": database.operator.selection}
    if database.monitor_pods:
        yield {"name": database.engine.monitor_title.lower(), "pods": database.monitor_pods}


def _load(kind: str, database: Database, options: Options) -> dict[str, Any]:
    load = {
        "name": LOAD,
        "app": APP,
        "client": _client(database, _login_env(database, options)),
        "concurrency": max(2, len(database.members)),
        "cleanUp": options.is_users_cluster or not database.client,
        "maxLoss": options.max_loss.written(),
    }
    optional = {
        "maxOutage": options.max_outage and duration_text(options.max_outage),
        "endpoints": [{"host": e.host, "port": e.port} for e in database.endpoints[1:]],
        "failover": kind in FAILOVER_TESTS and options.failover_manager(database),
        "operator": database.owner and database.owner.group,
        "resource": database.owner and database.owner.reference,
    }
    return load | {key: value for key, value in optional.items() if value}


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


def _expectations(kind: str, database: Database, options: Options) -> Iterator[Step]:
    """Yield the checks that stand in for whatever a test's faults cannot force."""
    if kind in POWER_TESTS and (options.why_no_power_loss or _needs_luck(kind, database, options)):
        yield {"survivesPowerLoss": LOAD}
    if kind == "outage" and not all(_keeps_its_node(member.pod) for member in database.members):
        yield {"survivesRescheduling": LOAD}
    if kind == "disk-loss":
        reason = (
            "the follower rejoined too late for the primary to lose its disk too: "
            "raise --failover-timeout"
        )
        yield {"untested": {"reason": reason, "unless": PRIMARY_DISK}}


def _needs_luck(kind: str, database: Database, options: Options) -> bool:
    """Whether a power loss passes only if it happens to follow a background sync."""
    hits_all = kind == "power" or len(database.members) == 1
    unsynced = unsynced_by(database.engine, database.primary.status.settings)
    return hits_all and bool(unsynced) and options.max_loss == NO_LOSS


def _keeps_its_node(pod: PodInfo) -> bool:
    """Whether a pod's manifest names its node, so that a hostPath is as good as a volume."""
    spec = pod.obj["spec"]
    affinity = spec.get("affinity", {}).get("nodeAffinity", {}).get(REQUIRED, {})
    terms = affinity.get("nodeSelectorTerms", ())
    keys = [rule["key"] for term in terms for rules in term.values() for rule in rules]
    keys += spec.get("nodeSelector", ())
    return HOSTNAME in keys or "metadata.name" in keys


def _caveats(kind: str, database: Database, options: Options) -> Iterator[str]:
    if kind == "crash" and not database.container:
        yield "all containers were killed: name the database's with --container"
    missing = database.engine.why_not_persistent(database.primary.status.settings)
    if kind == "crash" and missing:
        yield f"without {missing}, a restart that beats the failover can still wipe the data"
    if kind in POWER_TESTS and options.why_no_power_loss:
        nodes = "nodes were" if kind == "power" else "node was"
        yield f"the {nodes} killed without a power loss, because {options.why_no_power_loss}"
    if kind == "partition" and (reason := _why_node_stays_connected(database)):
        yield f"only the primary's pod was cut off, and not its node, because {reason}"
    if kind == "drain" and options.is_users_cluster:
        yield "only the database's pods were evicted, because the cluster is yours"


def _client(database: Database, login: Mapping[str, str]) -> dict[str, Any]:
    endpoint = database.endpoints[0]
    if database.client:
        port = {"CLIENT_PORT": str(endpoint.port)} if endpoint.port else {}
        return {"run": database.client, "env": {**port, **login}}
    env = {
        "CLIENT_HOST": endpoint.host,
        "CLIENT_PORT": str(endpoint.port),
        "CLIENT_MEMBER_PORT": str(database.primary.port),
    }
    env |= database.engine.suite_env
    use = database.engine.name
    if endpoint.group and (monitor := database.engine.monitor):
        asking = endpoint.monitors[0].login
        env |= monitor.login_env(endpoint.group.name, asking.user, asking.password)
        use = monitor.client
    return {
        "use": use,
        "env": {name: value for name, value in (env | dict(login)).items() if value},
    }


def _is_owned(database: Database) -> bool:
    return all(member.pod.obj["metadata"].get("ownerReferences") for member in database.members)


def _why_not(kind: str, database: Database, nodes: int, runtime: str) -> str:
    pods = [member.pod for member in database.members]
    if kind in ("replace", "outage", "disk-loss", "drain") and not _is_owned(database):
        return "no controller would recreate the pods: run them in a StatefulSet"
    if kind in ("partition", "disk-loss", "freeze", "operator") and len(pods) < 2:
        return "a single member has no replica that could take over"
    if kind == "power" and len(pods) < 2:
        return "for a single member, this is the test `node`"
    if kind == "operator" and not (database.operator or database.monitor_pods):
        also = f" or {database.engine.monitor.title}" if database.engine.monitor else ""
        return f"no operator{also} was found in pods of its own: name one with --operator"
    is_on_host = kind == "partition" and pods[0].obj["spec"].get("hostNetwork")
    if (is_on_host or kind in ("node", "power", "drain", "operator")) and nodes < 2:
        return "the cluster has only one node: create it with --nodes 3"
    if kind == "partition" and runtime == "process":
        return "pods are plain processes, without their own network: see `k8slite doctor`"
    if kind == "disk-loss" and not database.primary.data_volumes(database.container):
        return "no volume is known to hold the server's data, and other volumes are never erased"
    return ""


def _steps(kind: str, database: Database, options: Options) -> list[Step]:
    if kind == "crash":
        container = {"container": database.container} if database.container else {}
        return [{"kill": {"target": PRIMARY, **container}}]
    if kind in ("replace", "drain"):
        return [_maintenance(kind, database, options)]
    if kind == "outage":
        return [_delete(f"app:{APP}")]
    if kind == "disk-loss":
        return _disk_losses(database, options)
    death = "kill" if options.why_no_power_loss else "power-loss"
    if kind == "power":
        return _blackout(database, death)
    dead_node = {death: {"target": PRIMARY_NODE, "for": "inf"}}
    if len(database.members) == 1:
        return [dead_node, _wait(BASELINE_SECONDS), HEAL]
    failover = [_until("followed", options.failover_seconds(database))]
    if detection := _detection_seconds(database):
        failover.insert(0, _wait(detection))
    if kind == "partition":
        return [_partition(database), *failover, _until("fenced", _fencing_seconds(database)), HEAL]
    faults = [{"pause": {"target": PRIMARY, "for": "inf"}} if kind == "freeze" else dead_node]
    if kind == "operator":
        faults.insert(0, _kill_manager(database))
    return [*faults, *failover, _wait(BASELINE_SECONDS), HEAL]


def _detection_seconds(database: Database) -> float:
    """How long a broker's whole cluster takes to notice a fault. Its data may fail over sooner."""
    engine = database.engine
    settings = database.primary.status.settings
    return engine.detection_seconds(settings) if isinstance(engine, Broker) else 0.0


def _blackout(database: Database, death: str) -> list[Step]:
    """Kill the nodes of all members, and bring them back one by one, the primary's last.

    Kubernetes evicts a dead node's pods after five minutes. They are deleted at once instead, so
    that their controller recreates them in its own order, in which some clusters cannot start.
    """
    names = dict.fromkeys(member.pod.node for member in database.members)
    last, *others = (write_target(nodes_target([name])) for name in names)
    steps: list[Step] = [{death: {"target": [last, *others], "for": "inf"}}]
    if _is_owned(database):
        timeout = duration_text(RECOVERY_SECONDS + RETURN_SECONDS * len(names))
        deletion = _delete(f"app:{APP}")["maintenance"]
        steps.append({"maintenance": {**deletion, "background": True, "timeout": timeout}})
    steps.append(_wait(BASELINE_SECONDS))
    for node in reversed(others):
        steps += [{"resume": node}, _wait(RETURN_SECONDS)]
    return [*steps, HEAL]


def _disk_losses(database: Database, options: Options) -> list[Step]:
    """Erase a follower, and once it has rejoined, the primary.

    Neither case implies the other. A leader remembers how far its followers were, and may refuse
    one that has forgotten it, while the successor of an erased leader knows nothing of that.
    """

    def erase(target: str, name: str) -> list[Step]:
        loss = {"target": target, "volumes": database.data_volumes, "for": "inf", "name": name}
        # A pod whose volume is replaced is recreated too, so that its init containers run again.
        return [{"lose-disk": loss}, _delete(f"hit:{name}"), HEAL]

    is_broker = isinstance(database.engine, Broker)
    is_slow = database.owner or is_broker  # An erased RabbitMQ node needs about a minute.
    usual = (FAILOVER_SECONDS if is_slow else REJOIN_SECONDS) + _probe_seconds(database)
    timeout = duration_text(max(usual, options.failover_timeout or 0))
    rejoined = {"wait": {"until": {"rejoined": APP}, "timeout": timeout, "orStop": True}}
    follower = erase(f"follower:{APP}", "follower-disk")
    # A broker elects by itself, and has just said that the replica is current.
    notice = [] if is_broker else [_wait(NOTICE_SECONDS)]
    return [*follower, rejoined, *notice, *erase(PRIMARY, PRIMARY_DISK)]


def _maintenance(kind: str, database: Database, options: Options) -> Step:
    timeout = duration_text(REPLACE_SECONDS * len(database.members) + _probe_seconds(database))
    if kind == "replace":
        return {"maintenance": {"task": "evict", "app": APP, "allPods": True, "timeout": timeout}}
    drain = {"task": "drain", "app": APP, "target": PRIMARY, "timeout": timeout}
    return {"maintenance": {**drain, "appOnly": options.is_users_cluster}}


def _partition(database: Database) -> Step:
    """Cut off the primary. Its kubelet still reaches it, or a liveness probe would fence it."""
    if _why_node_stays_connected(database):
        return {"partition": {"target": PRIMARY, "peers": "pods:*/+apiserver-all", "for": "inf"}}
    return {"partition": {"target": PRIMARY_NODE, "for": "inf"}}


def _why_node_stays_connected(database: Database) -> str:
    """Why cutting off a member's whole node could prevent a failover, or ""."""
    if database.primary.pod.obj["spec"].get("hostNetwork"):
        return ""
    nodes = [member.pod.node for member in database.members]
    if len(set(nodes)) < len(nodes):
        return "several members share a node"
    monitors = database.monitors
    beside = sum(monitor.pod.node == nodes[0] for monitor in monitors)
    if beside and 2 * beside >= len(monitors):
        return f"the other nodes have no majority of the {database.engine.monitor_title}s"
    return ""


def _kill_manager(database: Database) -> Step:
    """Keep the operator, or a monitor, down for as long as the death of its node would."""
    if database.operator:
        pod = database.operator.pods[0]
        target = database.operator.target
    else:
        pods = (monitor.pod for monitor in database.monitors)
        # One that dies with the node anyway is enough.
        pod = min(pods, key=lambda pod: pod.node != database.primary.pod.node)
        target = f"pod:{pod.key}"
    seconds = eviction_seconds(pod)
    duration = duration_text(seconds) if math.isfinite(seconds) else "inf"
    return {"kill": {"target": target, "for": duration, "name": "operator"}}


def _until(state: str, seconds: float) -> Step:
    """Wait for a state. If it never comes, the checks say so, with a cause."""
    return {"wait": {"until": {state: APP}, "timeout": duration_text(seconds), "required": False}}


def _fencing_seconds(database: Database) -> float:
    """How long a primary that is cut off may take to stop, after the failover."""
    lag = database.engine.fencing_lag(database.primary.status.settings) or FENCING_SECONDS
    return min(lag, FENCING_SECONDS_MAX) + MARGIN_SECONDS


def _delete(target: str) -> Step:
    return {"maintenance": {"task": "delete-pods", "target": target}}


def _wait(seconds: float) -> Step:
    return {"wait": duration_text(seconds)}
