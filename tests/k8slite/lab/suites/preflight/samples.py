"""Small manifests for the tests of the check and of the setup."""

LABELS = {"app": "web"}
RBAC = "rbac.authorization.k8s.io"


def named(version, kind, name="web", **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def deployment(name="web", replicas=2, container=(), **spec):
    labels = {"app": name}
    containers = [{"name": "c", "image": "busybox", **dict(container)}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers, **spec}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return named("apps/v1", "Deployment", name, spec=spec)


def reading(*keys, **options):
    """The fields of a container that reads these keys of the Secret `db`."""
    refs = [{"name": "db", "key": key, **options} for key in keys]
    return {"env": [{"name": ref["key"], "valueFrom": {"secretKeyRef": ref}} for ref in refs]}


def policy(*rules):
    spec = {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": list(rules)}
    return named("networking.k8s.io/v1", "NetworkPolicy", spec=spec)


def claim(storage_class):
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    return named("v1", "PersistentVolumeClaim", spec={**spec, "storageClassName": storage_class})


def operator(verb):
    """A workload that may do this with Secrets."""
    role = {"apiGroup": RBAC, "kind": "Role", "name": "web"}
    rule = {"apiGroups": [""], "resources": ["secrets"], "verbs": [verb]}
    subject = {"kind": "ServiceAccount", "name": "operator"}
    return [
        named("v1", "ServiceAccount", "operator"),
        named(f"{RBAC}/v1", "Role", rules=[rule]),
        named(f"{RBAC}/v1", "RoleBinding", roleRef=role, subjects=[subject]),
        deployment("operator", 1, serviceAccountName="operator"),
    ]


def administrator():
    """A workload that may do anything, such as creating CRDs."""
    role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": "cluster-admin"}
    subject = {"kind": "ServiceAccount", "name": "operator", "namespace": "default"}
    return [
        named("v1", "ServiceAccount", "operator"),
        named(f"{RBAC}/v1", "ClusterRoleBinding", roleRef=role, subjects=[subject]),
        deployment("operator", 1, serviceAccountName="operator"),
    ]


SERVICE = named("v1", "Service", spec={"selector": LABELS, "ports": [{"port": 8080}]})
MONITOR = named("monitoring.coreos.com/v1", "ServiceMonitor")
VOLUMES = [{"name": "data", "persistentVolumeClaim": {"claimName": "web"}}]
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
AUTOSCALER = named(
    "autoscaling/v2",
    "HorizontalPodAutoscaler",
    spec={"minReplicas": 3, "maxReplicas": 4, "scaleTargetRef": TARGET},
)
