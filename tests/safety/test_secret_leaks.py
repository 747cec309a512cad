"""No output of a chaos command has the value of a Secret, in whichever phase the command fails.

Only kubectl reads the planted Secrets' manifests, so k8slite must learn them from the cluster.
"""

import base64
import json
import os
import random
import signal
import string
import subprocess

import pytest
import yaml

from k8slite.testing import open_processes
from raftkv.base.python import module_command
from tests.seeds import seeds_of
from tests.waiting import eventually

pytestmark = [
    *(pytest.mark.long, pytest.mark.machine, pytest.mark.slow, pytest.mark.root),
    *(pytest.mark.tool("kubectl"), pytest.mark.tool("runc")),
]

ACCOUNT = {"kubernetes.io/service-account.name": "default"}
SETTINGS = {"host": "cache.example.com", "port": "6379"}
SAID = "said cache.example.com:6379"
"""How the line with the values begins. It must stay readable, although a Secret has these too."""
SAY = f"echo {SAID} $VALUE0 $VALUE1 $VALUE2 $VALUE3 $VALUE4 $VALUE5"
PLANT = "kubectl apply -f secrets.yaml"
PRINT = "cat said.txt"


def secret_shapes(word):
    """Return the type, key, value and other data of each kind of Secret, around a random word."""
    registry = json.dumps({"auths": {"r.example": {"username": "u", "password": word}}})
    return [
        ("Opaque", "anything", word, SETTINGS),
        ("Opaque", "url", f"pg://u:{word}@db", {}),
        ("kubernetes.io/service-account-token", "token", word, {}),
        ("kubernetes.io/basic-auth", "password", word, {"username": "admin"}),
        ("kubernetes.io/tls", "tls.key", word, {"tls.crt": "none"}),
        ("example.com/own", "config.json", registry, {}),
    ]


class Application:
    """Secrets with random values, and workloads that log them. Its files are in `directory`."""

    def __init__(self, directory, seed):
        rng = random.Random(seed)
        self.directory = directory
        self.name = "app-" + "".join(rng.choices(string.ascii_lowercase, k=6))
        alphabet = string.ascii_letters + string.digits
        self.words = ["".join(rng.choices(alphabet, k=rng.randint(10, 14))) for _ in range(6)]
        shapes = [secret_shapes(word)[number] for number, word in enumerate(self.words)]
        secrets, self.env = [], []
        for number, (type_, key, value, more) in enumerate(shapes):
            metadata = {"name": f"{self.name}-{number}", "annotations": ACCOUNT}
            head = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": type_}
            secrets.append({**head, "stringData": {key: value, **more}})
            source = {"secretKeyRef": {"name": metadata["name"], "key": key}}
            self.env.append({"name": f"VALUE{number}", "valueFrom": source})
        self.write("secrets.yaml", *secrets)
        (directory / "said.txt").write_text(" ".join([SAID, *self.words]) + "\n")
        self.write("broken.yaml", *self.workload(f"{SAY}; exit 1"))
        # It serves until its container or its pod is replaced.
        once = f"[ -e /state/ran ] && {{ {SAY}; exit 1; }}; touch /state/ran; exec httpd -f -p 8080"
        self.write("fragile.yaml", *self.workload(f"{once} -h /etc"))
        self.write("wanted.yaml", self.object("v1", "ConfigMap"))

    def write(self, file, *objects):
        (self.directory / file).write_text(yaml.safe_dump_all(objects))

    def object(self, version, kind, **fields):
        return {"apiVersion": version, "kind": kind, "metadata": {"name": self.name}, **fields}

    def workload(self, script):
        labels = {"app": self.name}
        container = {"name": "c", "image": "busybox", "command": ["sh", "-c", script]}
        container |= {"env": self.env, "volumeMounts": [{"name": "state", "mountPath": "/state"}]}
        container["readinessProbe"] = {"tcpSocket": {"port": 8080}, "periodSeconds": 1}
        pod = {"containers": [container], "terminationGracePeriodSeconds": 1}
        pod["volumes"] = [{"name": "state", "persistentVolumeClaim": {"claimName": self.name}}]
        template = {"metadata": {"labels": labels}, "spec": pod}
        deployment = {"selector": {"matchLabels": labels}, "template": template}
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        return [
            self.object("v1", "PersistentVolumeClaim", spec=claim),
            self.object("apps/v1", "Deployment", spec=deployment),
            self.object("v1", "Service", spec={"selector": labels, "ports": [{"port": 8080}]}),
        ]

    def scenario(self, **spec):
        apps = [{"name": "app", "pods": f"default/app={self.name}"}]
        spec = {"cluster": {"fast": True}, "load": [], "steps": [{"wait": "1s"}], **spec}
        spec |= {"apps": apps} if "fragile.yaml" in spec.get("setup", ()) else {}
        self.write("s.yaml", {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})
        return "s.yaml"

    def leaks_in(self, text):
        """Return the numbers of the Secrets whose value, or its start, is in a text."""
        return [
            number
            for number, word in enumerate(self.words)
            if word[:9] in text or base64.b64encode(word[:9].encode()).decode() in text
        ]


FAILING = f"{PLANT}; {PRINT}; exit 1"
SHORT_LIVED = f"{PLANT}; sleep 1; kubectl delete -f secrets.yaml; {PRINT}; exit 1"
UNREADY = {"setup": [{"run": PLANT}, "broken.yaml"], "setupTimeout": "20s"}
FRAGILE = {"setup": [{"run": PLANT}, "fragile.yaml"], "recoveryTimeout": "15s"}
SCENARIOS = {
    "setup-command": {"setup": [{"run": SHORT_LIVED}]},
    "setup-pods": UNREADY,
    "load": {
        "setup": [{"run": PLANT}],
        "load": [{"command": {"run": f"{PRINT}; exit 1"}}],
        "setupTimeout": "10s",
    },
    "step-command": {"steps": [{"run": FAILING}]},
    "step-background": {
        "steps": [{"run": {"command": FAILING, "background": True}}, {"wait": "60s"}]
    },
    "step-before-secret": {"steps": [{"run": PRINT}, {"run": f"{PLANT}; exit 1"}]},
    "step-wait": {
        "steps": [
            {"run": PLANT},
            {"wait": {"until": {"command": {"run": f"{PRINT}; exit 1"}}, "timeout": "3s"}},
        ]
    },
    "interrupt": {
        "steps": [{"run": f"{PLANT}; {PRINT}"}, {"run": "touch interrupt-me; sleep 600"}]
    },
    "recovery": {
        **FRAGILE,
        "steps": [{"kill": {"target": "app:app", "for": "1s"}}, {"wait": "5s"}],
    },
}
AWAIT_WORKLOAD = "until kubectl get -f wanted.yaml; do sleep 0.2; done"
COPY = "kubectl create configmap copy --from-file=said.txt"
OPERATORS = {
    "start": FAILING,
    "workload": f"{AWAIT_WORKLOAD}; {FAILING}",
    "objects": f"{AWAIT_WORKLOAD}; {COPY}; {PLANT}; exec sleep 600",
}
CASES = [
    "run step-before-secret",
    "service wait",
    *(f"run {phase}" for phase in SCENARIOS if phase != "step-before-secret"),
    *("repeat step-command", "dashboard setup-command", "dashboard setup-pods"),
    *("search setup-pods", "search recovery"),
    *("service setup-command", "service setup-pods", "service test"),
    *("leader setup-command", "leader setup-pods", "leader wait"),
    *(f"operator {phase}" for phase in OPERATORS),
]


@pytest.fixture(scope="module")
def cluster():
    with open_processes(control_planes=1, nodes=1, fast=True) as running:
        yield running


def suite_flags(app, phase, request):
    if phase.startswith("setup"):
        flags = ["--nodes", "1", "--zones", "1", "--setup-timeout", "20s"]
        if phase == "setup-pods":
            return [*flags, "--setup", PLANT, "-f", "broken.yaml"]
        waiting = f"kubectl apply -f broken.yaml; kubectl rollout status deploy/{app.name}"
        return [*flags, "--setup", f"{PLANT}; {waiting}"]
    cluster = request.getfixturevalue("cluster")
    files = ["secrets.yaml", "broken.yaml" if phase == "wait" else "fragile.yaml"]
    for file in files:
        cluster.apply(app.directory / file)
    request.addfinalizer(lambda: cluster.delete(f"deployment/{app.name}"))
    return ["--name", cluster.name, "--setup-timeout", "15s" if phase == "wait" else "60s"]


def words_of(command, phase, app, request):
    """Return the arguments of k8slite that make a command fail in a phase."""
    output = ["--report", "out", "-o", random.Random(app.name).choice(["text", "json"])]
    if command == "operator":
        (app.directory / "operator.sh").write_text(OPERATORS[phase])
        flags = ["--run", "sh operator.sh", "--workload", "wanted.yaml", "--patience", "5s"]
        return ["chaos", "operator", *flags, "--settle", "3s", "--only", "conflict", *output]
    if command in ("service", "leader"):
        only = ["--only", "crash", *(["--path", "/hostname"] if command == "service" else [])]
        return ["chaos", command, app.name, *suite_flags(app, phase, request), *only, *output]
    name = ["--name", request.getfixturevalue("cluster").name]
    spec = SCENARIOS[phase]
    if command == "dashboard":
        return ["dashboard", "--scenario", app.scenario(**spec), *name]
    if command == "search":
        file = app.scenario(**{**spec, "steps": []})
        limits = ["--faults", "kill", "--no-points", "--trials", "3", "--shrink-for", "1s"]
        return ["chaos", "search", file, *limits, *name, *output]
    repeat = ["--repeat", "2"] if command == "repeat" else []
    return ["chaos", "run", app.scenario(**spec), *repeat, *name, *output]


def outputs_of(words, directory):
    """Run k8slite, and return its exit code, and all that it has printed or written."""
    inputs = set(directory.iterdir())
    (temporary := directory / "tmp").mkdir()
    command = module_command("k8slite.cli.main", *words)
    env = {**os.environ, "TMPDIR": str(temporary)}
    with (directory / "terminal").open("w") as terminal:
        process = subprocess.Popen(
            command, cwd=directory, env=env, stdout=terminal, stderr=terminal
        )
    try:
        marker = directory / "interrupt-me"
        eventually(lambda: process.poll() is not None or marker.exists(), seconds=600)
    finally:
        process.send_signal(signal.SIGINT)
        process.wait()
    files = [path for path in directory.rglob("*") if path.is_file() and path not in inputs]
    texts = {str(path.relative_to(directory)): path.read_text(errors="replace") for path in files}
    return process.returncode, texts


@pytest.mark.parametrize(
    "case", [*CASES[:2], *(pytest.param(case, marks=pytest.mark.campaign) for case in CASES[2:])]
)
@pytest.mark.parametrize("seed", seeds_of("LEAK_SEEDS", "0:1"))
def test_no_output_has_a_secret(seed, case, tmp_path, request):
    app = Application(tmp_path, f"{case} {seed}")
    code, outputs = outputs_of(words_of(*case.split(), app, request), tmp_path)
    terminal = outputs["terminal"]
    leaks = {name: found for name, text in outputs.items() if (found := app.leaks_in(text))}
    assert not leaks, f"these outputs have Secrets: {leaks}"
    assert code != 0, terminal
    assert any("said " in text for text in outputs.values()), f"nothing was quoted:\n{terminal}"
    assert any(SAID in text for text in outputs.values()), "a host or a port is hidden"
