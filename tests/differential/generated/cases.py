"""The families of cases.

A family is a generator that sends requests to the reference server. It installs what the server
accepted, and then yields once, so that one wait is enough for everything to take effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Any

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS
from k8slite.api.meta import Obj
from tests.differential.generated import schemas
from tests.differential.generated.grammar import PRINTABLE, Names, expression, fill, pick
from tests.differential.generated.schemas import PRESERVE, RULES, SAMPLE_FIELDS
from tests.differential.generated.texts import SAMPLES, text
from tests.differential.generated.trials import GROUP, Trial, random_kind, random_trials
from tests.differential.requests import MEDIA, Request

Send = Callable[[Request], bool]
"""Sends a request, and returns whether it was accepted."""
DRY = "?dryRun=All"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
KINDS_PER_SEED = 25
REGRESSIONS = Path(__file__).with_name("regressions.txt")
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


def _define(send: Send, title: str, name: str, *specs: Obj, query: str = "") -> bool:
    """Create a CRD that has one version for each schema of `spec`."""
    versions = [
        {"name": f"v{n}", "served": True, "storage": n == 1}
        | {"schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}}
        for n, spec in enumerate(specs, 1)
    ]
    names = {"plural": name, "singular": f"{name}-one", "kind": name.title()}
    spec = {"group": GROUP, "scope": "Cluster", "names": names, "versions": versions}
    body = {"metadata": {"name": f"{name}.{GROUP}"}, "spec": spec}
    return send(Request(title, "POST", CUSTOM_RESOURCE_DEFINITIONS.path() + query, body))


def _create(name: str, spec: Any, *, version: str = "v1", keep: str = "") -> Request:
    """Build the creation of a custom resource, which is a dry run unless `keep` names it."""
    body = {"apiVersion": f"{GROUP}/{version}", "kind": name.title(), "spec": spec}
    body["metadata"] = {"name": keep or "dry"}
    return Request(name, "POST", f"/apis/{GROUP}/{version}/{name}{'' if keep else DRY}", body)


def _fields(root: str) -> Names:
    return {f"{root}.{name}": type_ for name, type_ in SAMPLE_FIELDS.items()}


def _check(rng: Random, key: str, number: int, names: Names) -> Obj:
    """Return a rule or validation whose message shows its number, and perhaps a value."""
    depth, check = rng.choice((1, 1, 2, 2, 3)), {"message": f"r{number}"}
    if rng.random() < 0.4:
        return {key: expression(rng, "b", names, depth), **check}
    shown = expression(rng, rng.choice(PRINTABLE), names, depth)
    return {key: "false", "messageExpression": f"'r{number}=%s'.format([[{shown}]])", **check}


def rules(rng: Random, name: str, send: Send) -> Iterator[None]:
    """Types and estimated costs of rules, and then their results."""
    schema, accepted = schemas.sample_schema(rng), []
    for number in range(60):
        rule = _check(rng, "rule", number, _fields("self"))
        title = rule.get("messageExpression", rule["rule"])
        if _define(send, title, name, {**schema, RULES: [rule]}, query=DRY):
            accepted.append(rule)
            if rule["rule"] == "false":
                rule = {"rule": f"[{title}].size() > 0"}
            # In a long list the rule is too expensive, and the error reveals the estimate.
            many = {"type": "array", "maxItems": 10 ** rng.choice((4, 6, 6))}
            _define(send, title, name, {**many, "items": {**schema, RULES: [rule]}}, query=DRY)
    parts = {f"{name}x{n}": accepted[n::4] for n in range(4)}
    parts = {k: part for k, part in parts.items() if _define(send, k, k, {**schema, RULES: part})}
    yield
    for part in [*parts] * 4:
        send(_create(part, schemas.sample_value(rng, schema)))


def structures(rng: Random, name: str, send: Send) -> Iterator[None]:
    """Pruning, defaults, limits and ratcheting. Version v2 is a stricter form of v1."""
    installed: dict[str, Obj] = {}
    for number in range(24):
        loose = schemas.random_schema(rng)
        specs, own = (loose, schemas.tightened(rng, loose)), f"{name}x{number}"
        if _define(send, own, own, *specs, query=DRY if len(installed) == 5 else ""):
            installed |= {own: loose} if len(installed) < 5 else {}
    yield
    for own, loose in installed.items():
        for key in "abcd":
            old = schemas.value(rng, loose, 0.03)
            send(_create(own, old, version="v2"))
            if not send(_create(own, old, keep=key)):
                continue
            for new in (old, *(schemas.changed(rng, loose, old) for _ in range(3))):
                patch = [{"op": "add", "path": "/spec", "value": new}]
                patch.append({"op": "add", "path": "/metadata/labels", "value": {"a": "b"}})
                path = f"/apis/{GROUP}/v2/{own}/{key}{DRY}"
                send(Request(f"{own} {old}", "PATCH", path, patch, MEDIA["json"]))


def objects(rng: Random, name: str, send: Send) -> Iterator[None]:
    """Stored values and their owners, after writes by several managers and in several versions."""
    kinds = [random_kind(rng, f"{name}x{number}") for number in range(KINDS_PER_SEED)]
    installed = [kind for kind in kinds if send(kind.definition())]
    yield
    for kind in installed:
        for number, trial in enumerate(random_trials(rng, kind)):
            for request in trial.requests(f"o{number}"):
                send(request)


def regressions(rng: Random, name: str, send: Send) -> Iterator[None]:
    """The shrunken trials that once differed. They are made only once, for the first seed."""
    lines = [line for line in REGRESSIONS.read_text().splitlines() if line.startswith("[")]
    trials = [Trial.loads(line)._replace(plural=f"{name}x{n}") for n, line in enumerate(lines)]
    for trial in trials:
        assert send(trial.definition()), f"the CRD of this trial was refused: {trial.dumps()}"
    yield
    for trial in trials:
        for request in trial.requests("o"):
            send(request)


def formats(rng: Random, name: str, send: Send) -> Iterator[None]:
    """Every string format."""
    # kube-apiserver 1.34 does not check the formats of Kubernetes' names yet.
    forms = [form for form in SAMPLES if not form.startswith("k8s-")]
    properties = {form: {"type": "string", "format": form} for form in forms}
    _define(send, name, name, {"type": "object", "properties": properties})
    yield
    for _ in range(25):
        send(_create(name, {form: text(rng, form) for form in forms}))


def _policy(kind: str, name: str, resource: tuple[str, str], query: str, **spec: Any) -> Request:
    rule = {"apiGroups": [resource[0]], "apiVersions": ["v1"], "resources": [resource[1]]}
    spec["matchConstraints"] = {"resourceRules": [{**rule, "operations": ["CREATE"]}]}
    body = {"metadata": {"name": name}, "spec": spec}
    return Request(name, "POST", f"{ADMISSION}/{kind}admissionpolicies{query}", body)


def _binding(kind: str, name: str, **spec: Any) -> Request:
    body = {"metadata": {"name": name}, "spec": {"policyName": name, **spec}}
    return Request(name, "POST", f"{ADMISSION}/{kind}admissionpolicybindings", body)


_REQUEST = {
    "request.name": "s", "request.dryRun": "b", "request.kind.kind": "s",
    "request.userInfo.groups": "S",
    "variables.i": "i", "variables.s": "s", "variables.l": "I", "object.metadata.name": "s",
}  # fmt: skip
_ODD_CONDITIONS = """request.nope == 1 ; has(request.uid) ; object.spec.flag ; variables.i == 'a'
    namespaceObject.metadata.nope == 1 ; namespaceObject == null ; oldObject == null
    params == null
    [variables.o, object.?none].size() > 0 ; variables.o.hasValue() ; variables.l[0] == 'a'
    namespaceObject.kind == $s ; object.spec.item.all(x, x != '') ; size(variables.o) == 1
    has(variables.s) ; variables.?i.hasValue() ; request.userInfo.extra.size() == 0
    JSONPatch{} != null
    request.options.kind == $s ; request.operation == $* ; has(request.subResource)
    has(request.object)
    has(namespaceObject.status.conditions)
    authorizer.group('').resource($s).check('get').allowed()"""


def validations(rng: Random, name: str, send: Send) -> Iterator[None]:
    """Validating policies, whose failures are returned as warnings."""
    names, schema = {**_fields("object.spec"), **_REQUEST}, schemas.sample_schema(rng)
    sources = {"i": "size(object.spec.words)", "s": "object.spec.text", "l": "[1, 2].map(x, x)"}
    sources["o"] = "object.spec.?count"
    variables = [{"name": key, "expression": source} for key, source in sources.items()]

    def policy(own: str, checks: list[Obj], query: str) -> Request:
        spec = {"variables": variables, "validations": checks}
        return _policy("validating", own, (GROUP, own), query, **spec)

    checks, accepted = [_check(rng, "expression", number, names) for number in range(60)], []
    for number in range(60, 68):
        source = fill(rng, pick(rng, _ODD_CONDITIONS), names, 0)
        checks.append({"expression": source, "message": f"r{number}"})
    for check in checks:
        title = check.get("messageExpression", check["expression"])
        if send(policy(name, [check], DRY)._replace(title=title)):
            accepted.append(check)
    # kube-apiserver truncates the warnings of a response beyond 4 KiB.
    parts = {f"{name}x{n}": accepted[n::4] for n in range(4)}
    for own, part in parts.items():
        _define(send, own, own, {"type": "object", PRESERVE: True})
        send(policy(own, part, ""))
        send(_binding("validating", own, validationActions=["Warn"]))
    yield
    for own in [*parts] * 4:
        send(_create(own, schemas.sample_value(rng, schema)))


_POD = "Object.spec.template.spec"
_IN_POD = "Object{spec: Object.spec{template: Object.spec.template{spec: " + _POD + "{%s}}}}"
_APPLIED = f"""Object{{spec: Object.spec{{replicas: $i}}}}
    Object{{spec: Object.spec{{paused: $*}}}}
    Object{{metadata: Object.metadata{{annotations: {{'a': $s}}}}}} ; Object{{}} ; $*
    Object{{metadata: Object.metadata{{annotations: {{'a': $*}}}}}}
    Object{{spec: {{'replicas': $i}}}} ; Object{{spec: {{'replicas': $i, 'paused': $b}}}}
    Object{{spec: Object.spec{{nope: $i}}}} ; Object{{spec: Object.status{{replicas: 1}}}}
    Object{{spec: Object.spec{{?replicas: $o}}}} ; Object.spec{{replicas: 1}} ; dyn(Object{{}})
    Object{{spec: Object.spec{{replicas: null}}}} ; $b ? Object{{}} : Object{{kind: $s}}
    Object{{spec: Object.spec{{selector: Object.spec.selector{{matchLabels: {{'a': 'b'}}}}}}}}
    {_IN_POD % ("containers: [" + _POD + ".containers{name: 'd', image: $s}]")}
    {_IN_POD % ("containers: [" + _POD + ".containers{image: 'j'}]")}
    {_IN_POD % ("containers: [" + _POD + ".containers{name: 'c', args: $S}]")}
    {_IN_POD % "nodeSelector: {'a': 'b'}"} ; {_IN_POD % "hostname: $*"}"""
_PATHS = """'/spec/replicas' ; '/spec/paused' ; '/spec/nope' ; '/spec/a/b'
    '/metadata/annotations/a'
    '/metadata/annotations/' + jsonpatch.escapeKey('a/b') ; '/spec/template/spec/containers/0/args'
    '/spec/template/spec/containers/0/args/-' ; '/spec/template/spec/containers/1' ; 'spec'
    '/kind'
    '/spec/template/spec/containers/0/args/-1' ; '/spec/strategy' ; '/spec/minReadySeconds'"""
_VALUES = """$i ; $i ; $s ; $b ; $S ; $* ; null ; 2 ; Object.spec.strategy{type: 'Recreate'}
    Object.spec.template.spec.containers{name: 'd', image: 'j'} ; {'type': 'Recreate'}"""


def _mutation(rng: Random) -> Obj:
    names = {"object.spec.replicas": "i", "object.metadata.name": "s", "object.spec.nope": "i"}
    if rng.random() < 0.45:
        source = fill(rng, pick(rng, _APPLIED), names, 0)
        return {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": source}}
    operations = []
    for _ in range(rng.choice((1, 1, 1, 2))):
        op = rng.choice(("add", "add", "add", "replace", "remove", "test", "copy", "move", "nope"))
        more = (
            f"from: {pick(rng, _PATHS)}"
            if op in ("copy", "move")
            else f"value: {pick(rng, _VALUES)}"
        )
        more = more if rng.random() < 0.95 else rng.choice(("", "nope: 1", "from: 1"))
        operations.append(f"JSONPatch{{op: '{op}', path: {pick(rng, _PATHS)}, {more}}}")
    form = rng.choice(["[%s]"] * 12 + ["%s", "dyn([%s])", "[%s].filter(x, x.op == 'add')"])
    source = fill(rng, form % ", ".join(operations), names, 0)
    return {"patchType": "JSONPatch", "jsonPatch": {"expression": source}}


def mutations(rng: Random, name: str, send: Send) -> Iterator[None]:
    """Mutating policies, many of which fail."""
    installed = {}
    for own in (f"{name}x{number}" for number in range(12)):
        spec = {
            "mutations": [_mutation(rng) for _ in range(rng.choice((1, 1, 2)))],
            "failurePolicy": rng.choice(("Fail", "Fail", "Ignore")),
            "reinvocationPolicy": "Never",
            "variables": [{"name": "v", "expression": rng.choice(["1"] * 15 + ["Object{}"])}],
        }
        if send(_policy("mutating", own, ("apps", "deployments"), "", **spec)):
            installed[own] = f"{spec['failurePolicy']} {spec['mutations']}"
            selector = {"objectSelector": {"matchLabels": {"policy": own}}}
            send(_binding("mutating", own, matchResources=selector))
    yield
    pod = {"containers": [{"name": "c", "image": "i", "args": ["a"]}]}
    template = {"metadata": {"labels": {"a": "b"}}, "spec": pod}
    for own, title in installed.items():
        metadata = {"name": "d", "labels": {"policy": own}, "annotations": {"z": "z"}}
        spec = {"replicas": 2, "selector": {"matchLabels": {"a": "b"}}, "template": template}
        send(Request(title, "POST", DEPLOYMENTS + DRY, {"metadata": metadata, "spec": spec}))


_DEVICE = {
    "device.driver": "s", "device.attributes['a.io'].model": "s",
    "device.attributes['a.io'].n": "i",
    "device.capacity['a.io'].memory": "Q", "device.allowMultipleAllocations": "b",
    "device.attributes['a.io'].version": "V", "device.attributes['a.io']": "M",
}  # fmt: skip
_SELECTORS = """$b ; $b ; $b ; $b ; $* ; device.drivr == $s ; device.attributes['a.io'].on
    cel.bind(x, device.attributes['a.io'], $b@M) ; device.attributes.all(x, $b@s)
    device.capacity.all(x, device.capacity[x].all(y, $b@ss)) ; device.capacity['a.io'].memory > $i
    device.attributes.all(x, y, y.all(k, v, device.attributes.all(z, v == z || $b)))"""


def selectors(rng: Random, name: str, send: Send) -> Iterator[None]:
    """Types and estimated costs of device selectors."""
    for _ in range(30):
        source = fill(rng, pick(rng, _SELECTORS), _DEVICE, 2)
        body = {
            "metadata": {"name": name},
            "spec": {"selectors": [{"cel": {"expression": source}}]},
        }
        send(Request(source, "POST", f"/apis/resource.k8s.io/v1/deviceclasses{DRY}", body))
    yield


FAMILIES = {
    family.__name__: family
    for family in (
        rules, structures, objects, regressions, formats, validations, mutations, selectors
    )
}  # fmt: skip
TRIALS = ("objects", "regressions")
"""The families whose requests, apart from the CRDs, are the writes of trials."""
