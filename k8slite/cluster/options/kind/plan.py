"""Collects the options of `up` while the settings of a kind configuration are translated."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import attrs

from k8slite.cluster.options.kind.features import is_settable
from k8slite.cluster.options.kind.tuning import GATES
from k8slite.cluster.settings.node_settings import NODE, NodeSettings
from k8slite.grammar.fields import Invalid, Key, at


@attrs.define
class Plan:
    """The options, nodes and notes that a configuration of kind has been translated into so far.

    `first` is the index of the first control plane, on which kind runs `kubeadm init`.
    """

    nodes: list[NodeSettings]
    first: int
    options: dict[str, Any] = attrs.field(factory=dict)
    notes: list[str] = attrs.field(factory=list)
    ignored: list[str] = attrs.field(factory=list)
    """The names of the settings that only tune kind's own programs."""
    refusals: list[Invalid] = attrs.field(factory=list)

    @contextlib.contextmanager
    def checking(self, *path: Key) -> Iterator[None]:
        """Keep an error of the block as a refusal, and go on. The path starts at the file's top."""
        try:
            with at(*path):
                yield
        except Invalid as error:
            self.refusals.append(error)

    def add(self, option: str, *words: str) -> None:
        """Add to an option that is a comma-separated list."""
        listed = (*self.options.get(option, "").split(","), *words)
        if text := ",".join(dict.fromkeys(filter(None, listed))):
            self.options[option] = text

    def set_gate(self, gate: str, wanted: bool) -> None:
        """Set a feature gate, or ignore one that only tunes. Raises Invalid if it cannot be so."""
        if gate in GATES:
            self.ignored.append(gate)
        elif is_settable(gate, wanted):
            self.add("feature_gates", f"{gate}={str(wanted).lower()}")

    def change(self, index: int, **fields: Any) -> None:
        """Set fields of a node, as a description has them. Mappings are merged. Raises Invalid."""
        written = self.nodes[index].to_json()
        for key, value in fields.items():
            written[key] = {**written.get(key, {}), **value} if isinstance(value, dict) else value
        self.nodes[index] = NODE.read(written)
