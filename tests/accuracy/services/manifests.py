"""Builds the manifests of a web service from its settings."""

import tempfile
from pathlib import Path
from typing import NamedTuple

from tests.certificates import Authority

HOSTNAME = "kubernetes.io/hostname"
SELECTOR = {"matchLabels": {"app": "web"}}
NODE = """
const { LATENCY, GRACEFUL, PORT } = process.env;
const server = require("http").createServer((request, response) => {
  setTimeout(() => {
    if (!server.listening) response.setHeader("Connection", "close");
    response.end();
  }, request.url === "/healthz" ? 0 : LATENCY * 1000);
}).listen(PORT);
process.on("SIGTERM", () => GRACEFUL ? server.close() : process.exit());
"""
NGINX = """
daemon off; user root; pid /tmp/pid; events {}
http {
  access_log off; client_body_temp_path /tmp; proxy_temp_path /tmp; fastcgi_temp_path /tmp;
  uwsgi_temp_path /tmp; scgi_temp_path /tmp;
  server { listen 8080; location / { proxy_pass http://127.0.0.1:9000; } }
}
"""
TRAEFIK = (
    "traefik --entrypoints.web.address=:8080 --global.checknewversion=false "
    "--providers.kubernetesingress.namespaces=$NAMESPACE "
    "--providers.kubernetesingress.disableclusterscoperesources"
)
COMMANDS = {
    "grpcio": "python3 /app/grpc_server.py",
    "python": "python3 /app/server.py",
    "gunicorn": "python3 -m gunicorn --chdir /app --threads 64 --bind 0.0.0.0:$PORT server:app",
    "node": 'node -e "$NODE"',
    "nginx": "nginx -e stderr -c /tmp/nginx.conf",
}


class Service(NamedTuple):
    """The defaults make a service that survives every test. nginx runs in front of `python`."""

    server: str = "python"
    has_redis: bool = False
    replicas: int = 2
    unavailable: int | None = 1
    """The budget's maxUnavailable."""
    strategy: str = "RollingUpdate"
    placement: str = "spread"
    access_mode: str = ""
    sleep: int = 5
    hook: str = ""
    """A preStop command instead of the sleep."""
    grace: int = 30
    graceful: bool = True
    execs: bool = True
    has_sidecar: bool = True
    """Whether the backend of nginx is a sidecar, instead of an ordinary container."""
    start_up: int = 0
    warm_up: int = 0
    readiness: str = "/healthz"
    liveness: str = ""
    latency: float = 0.0
    client: str = ""
    tls: bool = False
    via: str = ""
    """The proxy in front of the Service: `traefik` with an Ingress, or `nginx`."""
    headless: bool = False
    db_sleep: int | None = None
    """If set, the dependency has two replicas and a cluster IP, and this preStop sleep."""


def _object(version, kind, name, **spec):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def _deployment(name, pod, **spec):
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    selector = {"matchLabels": {"app": name}}
    return _object("apps/v1", "Deployment", name, selector=selector, template=template, **spec)


def _probe(path, port=8080):
    way = {"httpGet": {"path": path, "port": port}}
    if path == "tcp":
        way = {"tcpSocket": {"port": port}}
    return {**way, "periodSeconds": 1, "timeoutSeconds": 3}


def _container(service, name, port):
    command = COMMANDS[service.server]
    if service.tls and service.server == "gunicorn":
        command += " --certfile $TLS"
    script = f"exec {command}" if service.execs else f"{command}; echo ended"
    if service.server == "nginx":
        if service.graceful:  # its image would have STOPSIGNAL SIGQUIT
            script = f"trap 'kill -QUIT $!' TERM; {command} & wait; wait"
        script = f'echo "$NGINX" >/tmp/nginx.conf; {script}'
    variables = {
        "PORT": port,
        "LATENCY": service.latency,
        "WARM_UP": service.warm_up,
        "CLIENT": service.client,
        "GRACEFUL": service.graceful or "",
        "TLS": "/tls/pem" if service.tls else "",
        "NODE": NODE,
        "NGINX": NGINX,
    }
    return {
        "name": name,
        "image": f"{service.server}:1",
        "command": ["sh", "-c", f"sleep {service.start_up}; {script}"],
        "env": [{"name": name, "value": str(value)} for name, value in variables.items()],
        "ports": [{"containerPort": port}],
    }


def _placement(service):
    term = {"topologyKey": HOSTNAME, "labelSelector": SELECTOR}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
    spread = {**term, "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}
    return {
        "spread": {"topologySpreadConstraints": [spread]},
        "apart": {"affinity": {"podAntiAffinity": required}},
        "together": {"affinity": {"podAffinity": required}},
    }[service.placement]


def _pod(service):
    web = _container(service, "web", 8080)
    pod = {"containers": [web], "terminationGracePeriodSeconds": service.grace}
    if service.hook:
        web["lifecycle"] = {"preStop": {"exec": {"command": service.hook.split()}}}
    elif service.sleep:
        web["lifecycle"] = {"preStop": {"sleep": {"seconds": service.sleep}}}
    if service.readiness:
        web["readinessProbe"] = _probe(service.readiness)
    if service.server == "grpcio":  # the kubelet's gRPC probes cannot use TLS
        grpc = {"grpc": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 3}
        web["readinessProbe"] = _probe("tcp") if service.tls else grpc
    elif service.tls:
        web["readinessProbe"]["httpGet"]["scheme"] = "HTTPS"
    if service.tls:
        web["volumeMounts"] = [{"name": "tls", "mountPath": "/tls"}]
        pod["volumes"] = [{"name": "tls", "secret": {"secretName": "tls"}}]
    if service.liveness:
        web["startupProbe"] = _probe(service.liveness) | {"failureThreshold": 60}
        web["livenessProbe"] = _probe(service.liveness)
    if service.access_mode:
        web["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        pod["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    if service.server == "nginx":
        backend = _container(Service(latency=service.latency), "backend", 9000)
        backend["startupProbe"] = _probe("tcp", 9000) | {"failureThreshold": 60}
        if service.has_sidecar:
            pod["initContainers"] = [backend | {"restartPolicy": "Always"}]
        else:
            pod["containers"].append(backend)
    return pod | _placement(service)


def _dependency(service):
    echo = "trap exit TERM; nc -ll -p 6379 -e cat & wait"
    db = {"image": "busybox", "command": ["sh", "-c", echo]}
    if service.has_redis:
        db = {"image": "redis-server:1", "command": ["redis-server", "--protected-mode", "no"]}
    db |= {"name": "db", "readinessProbe": _probe("tcp", 6379)}
    if service.db_sleep:
        db["lifecycle"] = {"preStop": {"sleep": {"seconds": service.db_sleep}}}
    is_single = service.db_sleep is None
    yield _deployment("db", {"containers": [db]}, replicas=1 if is_single else 2)
    yield _service("db", {"port": 6379}, headless=is_single)


def _service(name, port, headless=False):
    address = {"clusterIP": "None"} if headless else {}
    return _object("v1", "Service", name, selector={"app": name}, ports=[port], **address)


def _certificate():
    with tempfile.TemporaryDirectory() as directory:
        _, *files = Authority(Path(directory)).files("web")
        data = {"pem": "".join(Path(file).read_text() for file in files)}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tls"}, "stringData": data}


def _proxy(service):
    script = f"exec {TRAEFIK}"
    if service.via == "nginx":
        config = NGINX.replace("127.0.0.1:9000", "web.$NAMESPACE.svc.cluster.local.:8080")
        # nginx exits if its upstream has no address yet.
        script = f'echo "{config}" >/tmp/nginx.conf; until {COMMANDS["nginx"]}; do sleep 1; done'
    else:
        yield from _ingress()
    namespace = {"fieldRef": {"fieldPath": "metadata.namespace"}}
    container = {
        "name": "proxy",
        "image": f"{service.via}:1",
        "command": ["sh", "-c", script],
        "env": [{"name": "NAMESPACE", "valueFrom": namespace}],
        "readinessProbe": _probe("tcp"),
    }
    yield _deployment("proxy", {"containers": [container]})
    yield _service("proxy", {"port": 80, "targetPort": 8080})


def _ingress():
    backend = {"service": {"name": "web", "port": {"number": 8080}}}
    paths = [{"path": "/shop", "pathType": "Prefix", "backend": backend}]
    rules = [{"host": "shop.example", "http": {"paths": paths}}]
    yield _object("networking.k8s.io/v1", "Ingress", "web", rules=rules)
    rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "proxy"}}
    reading = {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list", "watch"]}
    yield rbac | {"kind": "Role", "rules": [reading]}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "proxy"}
    subjects = [{"kind": "ServiceAccount", "name": "default"}]
    yield rbac | {"kind": "RoleBinding", "roleRef": role, "subjects": subjects}


def objects_of(service):
    if service.client:
        yield from _dependency(service)
    if service.access_mode:
        claim = {
            "accessModes": [service.access_mode],
            "resources": {"requests": {"storage": "9Mi"}},
        }
        yield _object("v1", "PersistentVolumeClaim", "data", **claim)
    if service.unavailable is not None:
        budget = {"selector": SELECTOR, "maxUnavailable": service.unavailable}
        yield _object("policy/v1", "PodDisruptionBudget", "web", **budget)
    if service.tls:
        yield _certificate()
    if service.via:
        yield from _proxy(service)
    declared = {"appProtocol": "grpcs"} if service.tls and service.server == "grpcio" else {}
    yield _service("web", {"port": 8080, **declared}, service.headless)
    strategy = {"type": service.strategy}
    yield _deployment("web", _pod(service), replicas=service.replicas, strategy=strategy)
