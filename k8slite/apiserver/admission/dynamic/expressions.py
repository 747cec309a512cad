"""CEL in admission: the available variables, and match conditions."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import orjson

from k8slite.api.cel import EvaluationError, Program, compile_expression
from k8slite.api.cel.budget import EXCEEDED, Account
from k8slite.api.cel.program import BOOL, Undecided
from k8slite.api.cel.rules import OBJECT_COST_MAX, OUT_OF_BUDGET
from k8slite.api.cel.values import Opaque
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.selectors import SelectorError, parse_fields, parse_labels
from k8slite.apiserver.admission.dynamic.attributes import Attributes
from k8slite.apiserver.auth import rbac
from k8slite.apiserver.user import User

ATTEMPTS_MAX = 8
"""Of one evaluation, each with one more decision of the authorizer."""
CONDITIONS_COST_MAX = 2_500_000
_PARTS = ("verb", "group", "resource", "subresource", "namespace", "name", "path")


class Bindings:
    """The variables of one request, and its authorizer. Created by `make`."""

    def __init__(self, attributes: Attributes, values: dict[str, Any]) -> None:
        self._attributes = attributes
        self.values = values
        self.cost_left = OBJECT_COST_MAX
        """Shared by the expressions of one policy, binding and parameter."""
        self._add_authorizer()

    @classmethod
    async def make(cls, attributes: Attributes, kind: Kind) -> Bindings:
        """Return the variables, with objects in this version of the kind.

        Raises ApiError if they cannot be converted.
        """
        values = {
            "object": await attributes.shown_as(kind, attributes.new),
            "oldObject": await attributes.shown_as(kind, attributes.old),
            "request": attributes.request(kind, ""),
            "namespaceObject": None,
        }
        return cls(attributes, values)

    def with_namespace(self) -> None:
        """Add the variable `namespaceObject`."""
        self.values["namespaceObject"] = self._attributes.namespace_object()

    async def run(self, program: Program) -> Any:
        """Return the value of a compiled expression. Raises EvaluationError."""
        decisions: dict[str, str] = {}
        for _ in range(ATTEMPTS_MAX):
            if self.cost_left < 0:
                raise EvaluationError(OUT_OF_BUDGET)
            spent = Account(self.values, decisions=decisions)
            try:
                value = program.run(spent)
                if spent.cost > self.cost_left:
                    raise EvaluationError(OUT_OF_BUDGET)
                return value
            except Undecided as undecided:
                question, spent.cost = str(undecided), 0  # the next attempt pays
            finally:
                self.cost_left -= spent.cost
            decisions[question] = await self._decide(orjson.loads(question))
        raise EvaluationError(EXCEEDED)

    def _add_authorizer(self) -> None:
        attributes = self._attributes
        asked = {
            "group": attributes.kind.group,
            "resource": attributes.kind.plural,
            "subresource": attributes.subresource,
            "namespace": attributes.namespace,
            "name": attributes.name,
        }
        self.values["authorizer"] = Opaque("A", "")
        self.values["authorizer.requestResource"] = Opaque("R", orjson.dumps(asked).decode())

    async def _decide(self, question: Obj) -> str:
        call = self._attributes.call
        user = call.user
        if account := question.get("account"):
            groups = ("system:serviceaccounts", f"system:serviceaccounts:{account.split(':')[0]}")
            user = User(f"system:serviceaccount:{account}", "", groups)
        asked = rbac.Attributes(*(question.get(part, "") for part in _PARTS))
        with suppress(SelectorError):  # an invalid selector selects everything
            asked = asked._replace(fields=parse_fields(question.get("fieldSelector", "")))
        with suppress(SelectorError):
            asked = asked._replace(labels=parse_labels(question.get("labelSelector", "")))
        decision = await call.context.authorizer.decide(user, asked)
        reason, error = ("", decision.reason) if decision.failed else (decision.reason, "")
        return orjson.dumps(
            {"allowed": decision.allowed, "reason": reason, "error": error}
        ).decode()


async def conditions_hold(
    conditions: list[Obj], bindings: Bindings, variables: tuple[str, ...]
) -> bool:
    """Return whether all match conditions hold. A false condition takes precedence over errors.

    Raises EvaluationError.
    """
    failed: list[str] = []
    bindings.cost_left = CONDITIONS_COST_MAX
    for condition in conditions:
        source = condition["expression"]
        try:
            if await bindings.run(compile_expression(source.strip(), variables, BOOL)) is not True:
                return False
        except EvaluationError as error:
            failed.append(f"expression '{source}' resulted in error: {error}")
    bindings.cost_left = OBJECT_COST_MAX
    if failed:
        told = [*dict.fromkeys(failed)]
        raise EvaluationError(told[0] if len(told) == 1 else f"[{', '.join(told)}]")
    return True
