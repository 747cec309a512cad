"""The file format for reproducing a bug: the operator, its workload and one plan."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import attrs
import yaml

from k8slite.grammar.documents import BadFile, read_documents
from k8slite.grammar.fields import TEXT, Invalid, choice, option, record
from k8slite.grammar.spelling import with_text_as_written
from k8slite.lab.kits.operator.explorer.subject import OperatorPlan, OperatorSpec

KIND: Final = "OperatorPlan"
API_VERSION: Final = "k8slite.io/v1"


@attrs.frozen(kw_only=True)
class _Metadata:
    name: str = option(TEXT, "the name of the plan")


@attrs.frozen(kw_only=True)
class _Spec:
    operator: OperatorSpec = option(record(OperatorSpec), "the operator and its workload")
    plan: OperatorPlan = option(record(OperatorPlan), "the perturbation")

    def __attrs_post_init__(self) -> None:
        plan, last = self.plan, self.operator.deletion + 1
        first = 0 if any(fault.has_trigger for fault in plan.faults) and not plan.more_steps else 1
        if not first <= plan.step <= plan.last_step <= last:
            raise Invalid(f"must be one of the steps {first} to {last}", "plan", "step")
        if not plan.faults and plan.perturbation not in _WITHOUT_FAULTS:
            raise Invalid(f"{plan.perturbation} needs 'faults'", "plan")


@attrs.frozen(kw_only=True)
class _File:
    api_version: str = option(choice(API_VERSION), "the version of the format")
    kind: str = option(choice(KIND), "the kind of the file")
    metadata: _Metadata = option(record(_Metadata), "its name")
    spec: _Spec = option(record(_Spec), "what is run")


_WITHOUT_FAULTS: Final = ("restart", "absence", "time-travel", "zombie-leader")


def plan_text(name: str, operator: OperatorSpec, plan: OperatorPlan, comment: str) -> str:
    """The content of the file that repeats a plan."""
    spec = _Spec(operator=operator, plan=plan)
    file = _File(api_version=API_VERSION, kind=KIND, metadata=_Metadata(name=name), spec=spec)
    text = yaml.safe_dump(record(_File).write(file), sort_keys=False, allow_unicode=True, width=100)
    heading = "".join(each if each.isprintable() else " " for each in comment)
    return f"# {heading}\n{text}"


def read_plan(path: Path) -> tuple[OperatorSpec, OperatorPlan]:
    """Read an operator, whose directory may be relative, and its plan. Raises BadFile, OSError."""
    documents = read_documents(path)
    if len(documents) != 1:
        raise BadFile(f"{path}: must have exactly one {KIND}")
    with documents[0].located():
        spec = record(_File).read(with_text_as_written(documents[0], ("env",)).data).spec
    directory = os.path.abspath(path.parent / spec.operator.directory)
    return attrs.evolve(spec.operator, directory=directory), spec.plan
