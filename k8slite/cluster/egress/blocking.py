"""Installs the egress filter of a cluster, with the exemptions that the cluster itself needs."""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import Iterator
from typing import Final

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.up_options import CONTROL_PLANES_MAX
from k8slite.network.allowances import Allowance, allowances_in
from k8slite.network.egress_filter import install_filter

log = logging.getLogger(__name__)

RESOLV_CONF: Final = "/etc/resolv.conf"
DNS_PORTS: Final = (53, 53)


def block_egress(network: str, spec: ClusterSpec, place: Place) -> bool:
    """Filter the switch of `network`. Returns whether it is filtered. Raises OSError."""
    try:
        install_filter(network, [*_exemptions(place), *allowances_in(spec.allow_egress)])
    except OSError as error:
        if spec.runs_only_shipped:
            log.info("egress is not blocked: %s", error)
            return False
        raise OSError(
            f"this kernel cannot block the pods' egress, since it lacks nftables for bridges or "
            f"its log ({error.strerror}): to let pods reach other machines, pass --allow-egress"
        ) from error
    return True


def _exemptions(place: Place) -> Iterator[Allowance]:
    """Yield the API servers and the machine's name servers."""
    from k8slite.dns.forward import name_servers

    host = ipaddress.ip_network(place.host)
    yield Allowance("", host, (place.port, place.port))
    first, last = (place.apiserver_for_nodes(number).port for number in (1, CONTROL_PLANES_MAX))
    yield Allowance("", host, (first, last))
    for server in name_servers(RESOLV_CONF):
        yield Allowance("", ipaddress.ip_network(server.partition("%")[0]), DNS_PORTS)
