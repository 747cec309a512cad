"""Follows the answers of the nodes' DNS servers, to allow and report destinations by name."""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from k8slite.cluster.egress.attempts import append_line, lines_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.network.allowances import Allowance, allowances_in
from k8slite.network.egress_filter import admit

log = logging.getLogger(__name__)

REMEMBERED_MAX: Final = 10_000


class AnswerFollower:
    """Gets each answer of a node's DNS server before the pod does."""

    def __init__(self, layout: Layout, spec: ClusterSpec) -> None:
        self._path = _file_of(layout)
        self._network = layout.network(spec.name)
        self._allowances = allowances_in(spec.allow_egress)
        self._admitted: set[Allowance] = set()
        self._last_names: dict[str, str] = {}

    def follow(self, names: Sequence[str], addresses: Sequence[str]) -> None:
        """`names` lead to the `addresses`: the name that was asked for, and then its aliases."""
        if len(self._last_names) > REMEMBERED_MAX:
            self._last_names.clear()
        for address in addresses:
            if self._last_names.get(address) != names[0]:
                self._last_names[address] = names[0]
                append_line(self._path, [address, names[0]])
        wanted = {
            Allowance("", ipaddress.ip_network(address), allowance.ports)
            for allowance in self._allowances
            if any(map(allowance.has_name, names))
            for address in addresses
        }
        try:
            if new := wanted - self._admitted:
                admit(self._network, new)
                self._admitted |= new
        except OSError as error:
            log.warning("cannot allow egress to %s: %s", names[0], error)


class KnownNames:
    """The name that pods have last looked up for each address."""

    def __init__(self, layout: Layout) -> None:
        self._path = _file_of(layout)
        self._size = 0
        self._names: dict[str, str] = {}

    def of(self, address: str) -> str:
        size = self._path.stat().st_size if self._path.exists() else 0
        if size != self._size:
            self._size, self._names = size, dict(lines_of(self._path))
        return self._names.get(address, "")


def _file_of(layout: Layout) -> Path:
    return layout.root / "run" / "resolved-names.jsonl"
