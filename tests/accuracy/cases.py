"""Draws combinations of program, leader rule, fault and cluster, and builds their scenarios."""

import random
from typing import NamedTuple

LEASE_SECONDS = 5
FAILOVER_LIMIT = 11
CLUSTERS = ("fast", "realistic", "upstream")
BY_LEASE = ("lease", "logs")
ASKED = (*BY_LEASE, "http", "exec")
CORRECT = ("exits", "rejoins", "chatty", "backs-off")
BUGS = [  # the variant, the faults that expose it, the rules that can show it, and its cause
    ("keeps-working", ("freeze",), ASKED, "keepsWorking"),
    ("keeps-working", ("partition", "node-partition"), ASKED, "stopsLate"),
    ("no-deadline", ("partition", "node-partition"), ASKED, "stopsLate"),
    ("gives-up", ("freeze-twice",), ASKED, "leftElection"),
    ("never-takes-over", ("crash", "node", "restart"), (*ASKED, "label"), "standbyIdle"),
    ("worker-dies", ("api-pause", "api-outage"), BY_LEASE, "idleLeader"),
    ("shared-identity", ("api-pause",), BY_LEASE, "sharedIdentity"),
    ("releases-early", ("rollout",), ASKED, "releasesEarly"),
    ("impatient", ("crash", "node"), BY_LEASE, "earlyTakeover"),
    ("gives-up", ("freeze", "partition"), BY_LEASE, "leftElection"),
    ("standby-quits", ("api-outage",), BY_LEASE, "standbyQuit"),
    ("works-at-shutdown", ("rollout",), ("lease",), "worksAtShutdown"),
]
WITH_LABELS = ("crash", "node", "rollout")
"""The faults under which a label tells the truth. A pod that is cut off cannot remove its label."""

SUCCESSOR = {"wait": {"until": {"failover": "ctl"}, "timeout": "13s", "required": False}}


def depose(kind, target="leader:ctl", then="1s", **options):
    fault = {kind: {"target": target, "for": "inf", **options}}
    return [fault, SUCCESSOR, {"wait": "1s"}, {"heal": "all"}, {"wait": then}]


FAULTS = {
    "crash": depose("kill"),
    "restart": [{"kill": "leader:ctl"}, SUCCESSOR],
    "node": depose("kill", "leader-node:ctl"),
    "freeze": depose("pause", then="7s"),
    "freeze-twice": [*depose("pause", then="7s"), *depose("pause", then="4s")],
    "partition": depose("partition", then="3s", peers="apiserver-all"),
    "node-partition": depose("partition", "leader-node:ctl", then="3s"),
    "rollout": [{"maintenance": "rolling-restart"}],
    "api-pause": [{"pause": {"target": "apiserver-all", "for": "1.8s"}}],
    "api-outage": [{"pause": {"target": "apiserver-all", "for": "8s"}}],
}


class Case(NamedTuple):
    name: str
    variant: str
    rule: str
    fault: str
    cluster: str
    cause: str = ""
    """The diagnosis that a failure must have. Only elections by Lease are diagnosed."""

    @property
    def limits_failover(self):
        return not self.fault.startswith("api-")

    @property
    def overlap_limit(self):
        """client-go's way of noticing a loss needs time after a freeze, and so does a label."""
        if self.fault.startswith("freeze"):
            return LEASE_SECONDS * (2 if self.fault == "freeze-twice" else 1)
        return 3 if self.rule == "label" else 0


def draw(seed, number):
    """Draw one case of a series. Every other case has a correct program."""
    rng = random.Random(f"{seed}/{number}")
    if number % 2:
        variant, faults, rules, cause = rng.choice(BUGS)
    else:
        variant, faults, rules, cause = rng.choice(CORRECT), FAULTS, (*ASKED, "lease", "label"), ""
    rule = rng.choice(rules)
    fault = rng.choice([fault for fault in faults if rule != "label" or fault in WITH_LABELS])
    cluster = CLUSTERS[number % len(CLUSTERS)]
    return Case(f"run{number}", variant, rule, fault, cluster, cause if rule in BY_LEASE else "")


def scenario_of(case, truth_directory):
    rules = {
        "lease": {"lease": case.name},
        "logs": {"lease": case.name, "logs": "did some work"},
        "http": {"http": "8080/"},
        "exec": {"exec": 'read role </role; [ "$role" = leader ]'},
        "label": {"label": "role=leader"},
    }
    expect = []
    if case.limits_failover:
        expect.append({"failover": {"of": "ctl", "max": f"{FAILOVER_LIMIT}s"}})
    if case.rule not in BY_LEASE:  # with a Lease, the checks that always apply must be enough
        expect.append({"twoLeaders": {"of": "ctl", "max": f"{case.overlap_limit}s"}})
    return {
        "setup": list(objects_of(case, truth_directory)),
        "apps": [{"name": "ctl", "pods": f"default/app={case.name}", "leader": rules[case.rule]}],
        "steps": [{"wait": "3s"}, *FAULTS[case.fault]],
        "expect": expect,
        "recoveryTimeout": "20s",
    }


def objects_of(case, truth_directory):
    def obj(version, kind, name=case.name, **fields):
        return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}

    rbac = "rbac.authorization.k8s.io"
    role = {"apiGroup": rbac, "kind": "ClusterRole", "name": "cluster-admin"}
    account = {"kind": "ServiceAccount", "name": "default", "namespace": "default"}
    yield obj(f"{rbac}/v1", "RoleBinding", roleRef=role, subjects=[account])
    yield obj("coordination.k8s.io/v1", "Lease", spec={"leaseDurationSeconds": LEASE_SECONDS})
    yield obj("v1", "ConfigMap")
    yield obj("v1", "ConfigMap", f"{case.name}-members")
    variables = {"VARIANT": case.variant, "RULE": case.rule, "NAME": case.name}
    container = {
        "name": "elector",
        "image": "elector:1",
        "env": [{"name": name, "value": value} for name, value in variables.items()],
        "volumeMounts": [{"name": "truth", "mountPath": "/truth"}],
    }
    labels = {"app": case.name}
    spread = {
        "maxSkew": 1,
        "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": labels},
    }
    pod = {
        "containers": [container],
        "volumes": [{"name": "truth", "hostPath": {"path": str(truth_directory)}}],
        "topologySpreadConstraints": [spread],
    }
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
    yield obj("apps/v1", "Deployment", spec=spec)
