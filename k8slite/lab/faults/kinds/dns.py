"""The pod DNS fault."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

import attrs

from k8slite.grammar.fields import TEXT, Invalid, choice, list_of, option
from k8slite.lab.faults.effects import DnsFailure
from k8slite.lab.faults.values import Resolved, TargetedFault
from k8slite.lab.journal.traits import Trait
from k8slite.lab.targets.notation import LeaseHolder
from k8slite.lab.targets.pods import Pods
from k8slite.lab.targets.resolution import NoTarget, Resolver


@attrs.frozen(kw_only=True)
class FailDns(TargetedFault):
    """Make DNS lookups in pods fail."""

    kind = "fail-dns"
    traits = Trait.NONE
    aliases = ("dns",)
    on_pods = True
    unavailable: ClassVar[Mapping[str, str]] = {
        "simulation": "simulated pods run no programs, so they send no DNS queries"
    }
    flags: ClassVar[Mapping[str, str]] = {"names": "dns-name"}  # --name is the cluster's

    names: tuple[str, ...] = option(
        list_of(TEXT), "fail only these names; * is a wildcard (default: all)", ()
    )
    answer: str = option(
        choice("error", "timeout", "random"), "SERVFAIL, no answer, or a random address", "error"
    )

    @classmethod
    def read(cls, body: object) -> FailDns:
        fault = super().read(body)
        if not all(isinstance(each, Pods | LeaseHolder) for each in fault.targets()):
            raise Invalid("only pods use DNS: write pods:NAMESPACE/KEY=VALUE", "target")
        return fault

    @property
    def effect(self) -> DnsFailure:
        return DnsFailure(self.answer, self.names)

    def resolve(self, resolver: Resolver) -> Resolved:
        hit = resolver.find(self.target)
        if hit.processes:
            raise NoTarget(f"{self.target} is {hit.names[0]}, but only pods use DNS")
        return Resolved(self, hit)
