"""Words the help on targets for each fault's command, with only the targets that it accepts."""

from __future__ import annotations

from typing import Final

from k8slite.lab.faults.kinds.network import NetworkFault
from k8slite.lab.faults.values import Fault
from k8slite.lab.targets.notation import TARGET_FORMS, TARGETS_HELP, describe_targets

ONLY_PODS: Final = ("fail-dns", "stall-leases", "io-error", "trace")
"""Faults that refuse every other target, but declare no `roles`."""
NOUNS: Final = {
    "raftkv": "store members",
    "apiserver": "API servers",
    "scheduler": "schedulers",
    "controller-manager": "controller managers",
    "kubelet": "kubelets",
    "control-plane": "control planes",
    "node": "nodes",
    "pods": "pods",
}
ANYTHING: Final = "components, nodes or pods"
"""How the `target` option describes its values."""


def accepted_forms(cls: type[Fault]) -> list[str]:
    """Return the keys of the TARGET_FORMS that a fault accepts on a running cluster."""
    forms = set(cls.roles or TARGET_FORMS)
    if cls.kind in ONLY_PODS:
        forms = set()
    elif cls.kind == "prepare-disks":
        forms = {"node"}
    elif cls.kind == "power-loss":  # only a simulation can cut the power of one component
        forms = {"control-plane", "node"}
    elif issubclass(cls, NetworkFault):  # a kubelet shares the network of its node
        forms.discard("kubelet")
    elif "control-plane" in forms:
        forms.add("zone")
    forms = forms | {"pods"} if cls.on_pods else forms - {"pods"}
    return [form for form in TARGET_FORMS if form in forms]


def targets_help(cls: type[Fault]) -> str:
    forms = accepted_forms(cls)
    return TARGETS_HELP if forms == list(TARGET_FORMS) else describe_targets(forms)


def narrowed(text: str, cls: type[Fault]) -> str:
    """Make the help of the `target` option name only what the fault can hit."""
    forms = accepted_forms(cls)
    nouns = [noun for form, noun in NOUNS.items() if form in forms]
    if not nouns or {"apiserver", "node", "pods"} <= set(forms):
        return text
    listed = " or ".join(filter(None, [", ".join(nouns[:-1]), nouns[-1]]))
    return text.replace(ANYTHING, listed)
