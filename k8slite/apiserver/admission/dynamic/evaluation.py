"""Bindings, parameters, match conditions and variables for both kinds of admission policy."""

from __future__ import annotations

from typing import Any, NamedTuple

from k8slite.api.cel import CompileError, EvaluationError, Program, compile_expression
from k8slite.api.cel.budget import BUDGET, EXCEEDED
from k8slite.api.cel.patches import compile_patch
from k8slite.api.cel.program import ANY
from k8slite.api.cel.values import weight
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_object
from k8slite.api.status import ApiError
from k8slite.api.validation.admission import policy_variables
from k8slite.apiserver.admission.dynamic.attributes import Attributes
from k8slite.apiserver.admission.dynamic.expressions import Bindings, conditions_hold
from k8slite.apiserver.admission.dynamic.matching import matching_kind
from k8slite.apiserver.request.custom_versions import prepare
from k8slite.apiserver.request.negotiation import read
from k8slite.apiserver.watching.entry import Entry


class Invocation(NamedTuple):
    """A policy with one of its bindings, and the version of the kind that it matches.

    `parameters` are the objects to evaluate it with, one after the other, where None means no
    parameter. `error` says why there are none.
    """

    policy: Entry
    binding: Entry
    kind: Kind
    parameters: list[Obj | None]
    error: str = ""

    @property
    def spec(self) -> Obj:
        """The policy's spec."""
        found: Obj = self.policy.parsed().get("spec") or {}
        return found

    @property
    def ignores(self) -> bool:
        """Whether errors are ignored (`failurePolicy: Ignore`)."""
        return bool(self.spec.get("failurePolicy") == "Ignore")


_REVIEWS = ("authentication.k8s.io", "authorization.k8s.io")
"""Policies do not apply to these groups, or one could lock everybody out."""


async def invocations(attributes: Attributes, policies: Kind, bindings: Kind) -> list[Invocation]:
    """Return the matching policies, ordered by the names of policy and binding."""
    watch_cache = attributes.call.context.watch_cache
    if attributes.kind.group in _REVIEWS:
        return []
    found = []
    ordered = sorted(watch_cache.cache(bindings).entries.values(), key=_policy_name)
    for binding in ordered:
        bound = binding.parsed().get("spec") or {}
        policy = watch_cache.cache(policies).get("", bound.get("policyName", ""))
        if policy is None:
            continue
        spec = policy.parsed().get("spec") or {}
        narrower = bound.get("matchResources") or {}
        kind = _matches(attributes, spec.get("matchConstraints") or {}, every=False)
        if kind is None or (narrower and _matches(attributes, narrower, every=True) is None):
            continue
        try:
            parameters = await _parameters(attributes, spec, bound)
            problem = ""
        except LookupError as error:
            parameters, problem = [], f"failed to configure binding: {error.args[0]}"
        found.append(Invocation(policy, binding, kind, parameters, problem))
    return found


def _policy_name(binding: Entry) -> str:
    return str((binding.parsed().get("spec") or {}).get("policyName", ""))


def _matches(attributes: Attributes, match: Obj, *, every: bool) -> Kind | None:
    rules = match.get("resourceRules") or ()
    exclude = match.get("excludeResourceRules") or ()
    return matching_kind(attributes, match, rules, exclude, every=every)


async def _parameters(attributes: Attributes, spec: Obj, bound: Obj) -> list[Obj | None]:
    """Return the objects to evaluate with, one after the other. Raises LookupError."""
    wanted = spec.get("paramKind")
    reference = bound.get("paramRef")
    if not wanted or not reference:
        return [None]
    kind = next(
        (
            k
            for k in attributes.call.context.kinds.all()
            if (k.api_version, k.kind) == (wanted["apiVersion"], wanted["kind"])
        ),
        None,
    )
    if kind is None:
        shown = f"{wanted['apiVersion']}, Kind={wanted['kind']}"
        raise LookupError(f"failed to find resource referenced by paramKind: '{shown}'")
    namespace = ""
    if not kind.namespaced and reference.get("namespace"):
        raise LookupError(
            "paramRef.namespace must not be provided for a cluster-scoped `paramKind`"
        )
    if kind.namespaced:
        namespace = reference.get("namespace") or attributes.namespace
        if not namespace:
            raise LookupError(
                "cannot use namespaced paramRef in policy binding that matches cluster-scoped "
                "resources"
            )
    context = attributes.call.context
    cache = context.watch_cache.cache(kind)
    if reference.get("name"):
        entry = cache.get(namespace, reference["name"])
        entries = [] if entry is None else [entry]
    else:
        selector = from_object(reference.get("selector"))
        entries = [
            entry
            for entry in cache.select(f"{namespace}/" if namespace else "")
            if selector.matches(entry.parsed()["metadata"].get("labels"))
        ]
    if not entries:
        if reference.get("parameterNotFoundAction") == "Allow":
            return []
        raise LookupError("no params found for policy binding with `Deny` parameterNotFoundAction")
    try:
        await prepare(context, kind, entries)
    except ApiError as error:
        raise LookupError(error.message) from None
    return [read(kind, entry) for entry in entries]


class Evaluation:
    """Evaluates one policy for one request and one parameter. Created by `make`."""

    def __init__(self, bindings: Bindings, spec: Obj, parameter: Any, *, patches: bool) -> None:
        self._spec = spec
        self._names = policy_variables(spec)
        self._bindings = bindings
        self._patches = patches
        bindings.with_namespace()
        self._known: Obj = {}
        self._weight = 0
        self._failed: dict[str, str] = {}
        bindings.values.update(params=parameter, variables=self._known)
        self._pending: dict[str, Program] = {}
        for variable in spec.get("variables") or ():
            try:
                self._pending[variable["name"]] = self._compile(variable["expression"], ANY)
            except CompileError as error:
                self._failed[variable["name"]] = str(error)

    @classmethod
    async def make(
        cls,
        attributes: Attributes,
        kind: Kind,
        spec: Obj,
        parameter: Any,
        *,
        patches: bool = False,
    ) -> Evaluation:
        """Prepare to evaluate a policy for one request. Raises ApiError.

        If `patches` is true, expressions may construct objects.
        """
        return cls(await Bindings.make(attributes, kind), spec, parameter, patches=patches)

    async def applies(self) -> bool:
        """Return whether the match conditions hold. Raises EvaluationError."""
        conditions = self._spec.get("matchConditions") or []
        return await conditions_hold(conditions, self._bindings, self._names)

    async def value(self, source: str, result: str) -> Any:
        """Evaluate an expression. Raises CompileError or EvaluationError."""
        program = self._compile(source, result)
        for name, _ in _needed(program, self._pending):
            await self._compute(name, self._pending.pop(name))
        return await self._run(program)

    async def _run(self, program: Program) -> Any:
        try:
            return await self._bindings.run(program)
        except EvaluationError as error:
            name = str(error).removeprefix("no such key: ")
            if name not in self._failed:
                raise
            text = f'composited variable "{name}" fails to evaluate: {self._failed[name]}'
            raise EvaluationError(text) from None

    def _compile(self, source: str, result: str) -> Program:
        compile_ = compile_patch if self._patches else compile_expression
        return compile_(source.strip(), self._names, result)

    async def _compute(self, name: str, program: Program) -> None:
        """Evaluate a policy variable. If that fails, the variable stays undefined."""
        try:
            value = await self._run(program)
        except (CompileError, EvaluationError) as error:
            self._failed[name] = str(error)
            return
        self._weight += weight(value, BUDGET)
        if self._weight > BUDGET:
            self._failed[name] = EXCEEDED
        else:
            self._known[name] = value


def _needed(program: Program, among: dict[str, Program]) -> tuple[tuple[str, Program], ...]:
    """Return the variables that a program uses, directly or not. Each uses only those before it."""
    wanted = set(program.variables)
    for name in reversed(among):
        if name in wanted:
            wanted.update(among[name].variables)
    return tuple((name, each) for name, each in among.items() if name in wanted)
