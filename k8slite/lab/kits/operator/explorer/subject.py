"""Data types for the operator under test, its workload and its fault plans (pure)."""

from __future__ import annotations

from pathlib import PurePath
from typing import Final, Literal, NamedTuple

import attrs

from k8slite.cluster.settings.egress import DESTINATIONS
from k8slite.grammar.fields import (
    BOOLEAN,
    POSITIVE_DURATION,
    TEXT,
    Invalid,
    choice,
    integer,
    list_of,
    option,
)
from k8slite.lab.faults.api_faults import PERTURBATIONS, ApiFault, user_name
from k8slite.lab.faults.vocabulary import type_of

ACCOUNT: Final = "default/k8slite-operator"
"""The service account of an operator that has none of its own. It is a cluster-admin."""
KINDS_OF_PLANS: Final = (*PERTURBATIONS, "restart")


class WorkloadStep(NamedTuple):
    """A step of every run, such as applying a file, after which the operator must settle."""

    action: Literal["start", "apply", "delete", "restart"]
    text: str
    file: str = ""


@attrs.frozen(kw_only=True)
class OperatorSpec:
    """An operator, and the workload that exercises it."""

    run: str = option(TEXT, "the command that runs the operator; it gets KUBECONFIG")
    workload: tuple[str, ...] = option(
        list_of(TEXT, at_least=1), "manifests that are applied in order, and deleted at the end"
    )
    setup: tuple[str, ...] = option(
        list_of(TEXT), "manifests to apply before the operator starts", ()
    )
    directory: str = option(TEXT, "the working directory for the command and the manifests", ".")
    service_account: str = option(TEXT, "NAMESPACE/NAME, whose roles are in the setup", ACCOUNT)
    settle: float = option(
        POSITIVE_DURATION, "how long the operator must be idle to count as settled", 2.0
    )
    patience: float = option(POSITIVE_DURATION, "how long the operator may take to recover", 70.0)
    ignore: tuple[str, ...] = option(
        list_of(TEXT), "fields (status.attempts) and objects (configmaps/log-*) not to compare", ()
    )
    may_exit: bool = option(BOOLEAN, "restart the operator if it exits, instead of failing", False)
    allow_egress: str = option(DESTINATIONS, "the webhook URLs that the API server may call", "")

    def __attrs_post_init__(self) -> None:
        if not self.run.strip():
            raise Invalid("must not be empty", "run")
        if user_name(self.service_account) == self.service_account:
            raise Invalid("must be NAMESPACE/NAME", "serviceAccount")

    @property
    def steps(self) -> tuple[WorkloadStep, ...]:
        """The steps of an undisturbed run.

        The first manifest is applied again after the deletion, so that plans can confuse two
        objects of one name.
        """
        first = self.workload[0]
        return (
            WorkloadStep("start", "the operator's start"),
            *(WorkloadStep("apply", PurePath(file).name, file) for file in self.workload),
            WorkloadStep("delete", "the deletion"),
            WorkloadStep("apply", f"the second {PurePath(first).name}", first),
            WorkloadStep("restart", "a restart at rest"),
        )

    @property
    def deletion(self) -> int:
        """The number of the step that deletes the workload."""
        return len(self.workload) + 1


@attrs.frozen(kw_only=True)
class OperatorPlan:
    """One run with one perturbation."""

    perturbation: str = option(choice(*KINDS_OF_PLANS), "what happens to the operator")
    text: str = option(TEXT, "a description of the plan")
    step: int = option(integer(0, 1000), "when: 0 is the start, 1 the first manifest, and so on")
    more_steps: int = option(integer(0, 1000), "how many further steps the perturbation spans", 0)
    before_step: bool = option(BOOLEAN, "a time travel leads to just before the step", False)
    faults: tuple[ApiFault, ...] = option(
        list_of(type_of(ApiFault)), "the API faults to inject at that step", ()
    )

    @property
    def last_step(self) -> int:
        return self.step + self.more_steps
