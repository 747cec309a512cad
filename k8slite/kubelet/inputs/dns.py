"""A pod's hostname, /etc/resolv.conf and /etc/hosts. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Sequence
from typing import Final

from k8slite.api.meta import Obj
from k8slite.kubelet.runtime.interface import ConfigFailure

POD_HOSTS: Final = """\
# Kubernetes-managed hosts file.
127.0.0.1\tlocalhost
::1\tlocalhost ip6-localhost ip6-loopback
fe00::0\tip6-localnet
fe00::0\tip6-mcastprefix
fe00::1\tip6-allnodes
fe00::2\tip6-allrouters"""
HOSTNAME_MAX: Final = 64
"""Linux's limit in bytes."""


def hostname_of(pod: Obj, node_name: str) -> str:
    if pod["spec"].get("hostNetwork"):
        return node_name
    if pod["spec"].get("hostnameOverride"):
        own: str = pod["spec"]["hostnameOverride"]
        return own
    name: str = pod["spec"].get("hostname") or pod["metadata"]["name"]
    return name[:63].rstrip("-.")


def domain_of(pod: Obj, cluster_domain: str) -> str:
    """Return the pod's domain if it has a subdomain: `SUB.NAMESPACE.svc.DOMAIN`; else ""."""
    subdomain = pod["spec"].get("subdomain")
    if not subdomain or pod["spec"].get("hostnameOverride"):
        return ""
    return f"{subdomain}.{pod['metadata']['namespace']}.svc.{cluster_domain}"


def kernel_hostname(pod: Obj, node_name: str, cluster_domain: str) -> str:
    """Return the hostname set in the pod's UTS namespace.

    Raises ConfigFailure if it is too long.
    """
    hostname = hostname_of(pod, node_name)
    domain = domain_of(pod, cluster_domain)
    if not pod["spec"].get("setHostnameAsFQDN") or not domain or pod["spec"].get("hostNetwork"):
        return hostname
    full = f"{hostname}.{domain}"
    if len(full) > HOSTNAME_MAX:
        raise ConfigFailure(
            f"Failed to construct FQDN from Pod hostname and cluster domain, FQDN {full} is too "
            f"long ({HOSTNAME_MAX} is the max, {len(full)} characters requested)"
        )
    return full


def resolv_conf(
    pod: Obj,
    *,
    cluster_dns: Sequence[str],
    cluster_domain: str,
    machine: str,
    node_dns: str = "",
    only_node_dns: bool = False,
    is_for_node: bool = False,
) -> str:
    """Generate a pod's resolv.conf from `dnsPolicy` and `dnsConfig`.

    `machine` is the content of the node's own file. `node_dns` replaces those of its name servers
    that pods cannot reach, or with `only_node_dns` all of them. Neither applies if the file
    `is_for_node`, as `node_resolv_conf` and the node's agents write it.
    """
    spec = pod["spec"]
    policy = spec.get("dnsPolicy", "ClusterFirst")
    if policy == "ClusterFirst" and spec.get("hostNetwork"):
        policy = "Default"
    servers, search, options = parse_resolv_conf(machine)
    if policy == "None":
        servers, search, options = [], [], []
    elif policy in ("ClusterFirst", "ClusterFirstWithHostNet") and cluster_dns:
        namespace = pod["metadata"]["namespace"]
        own = [f"{namespace}.svc.{cluster_domain}", f"svc.{cluster_domain}", cluster_domain]
        servers, search, options = list(cluster_dns), own + search, ["ndots:5"]
    elif cluster_dns:
        # The node's DNS server asks the machine's servers from the machine's own network.
        # A DNS add-on always uses it, to resolve the host's name too. The address of the cluster's
        # DNS Service would lead the add-on back to itself.
        forwarder = node_dns or cluster_dns[0]
        if not servers or (node_dns and _is_dns_add_on(pod)):
            servers = [forwarder]
        elif not is_for_node:
            servers = _within_reach(servers, forwarder, only_node_dns and bool(node_dns))
    extra = spec.get("dnsConfig") or {}
    servers += extra.get("nameservers") or []
    search += extra.get("searches") or []
    given = {
        o["name"]: o["name"] + (f":{o['value']}" if o.get("value") is not None else "")
        for o in extra.get("options") or ()
    }
    options = [o for o in options if o.partition(":")[0] not in given] + list(given.values())
    return _format(servers, search, options)


def node_resolv_conf(machine: str, node_dns: str, *, only_node_dns: bool) -> str:
    """Adapt the machine's resolv.conf to a node's network. The arguments are as above."""
    servers, search, options = parse_resolv_conf(machine)
    if node_dns:
        servers = _within_reach(servers, node_dns, only_node_dns)
    return _format(servers, search, options)


def _within_reach(servers: Sequence[str], forwarder: str, is_only: bool) -> list[str]:
    if is_only or not servers:
        return [forwarder]
    return [each if _is_reached(each) else forwarder for each in servers]


def _format(servers: Sequence[str], search: Sequence[str], options: Sequence[str]) -> str:
    lines = [f"search {' '.join(dict.fromkeys(search))}"] if search else []
    lines += [f"nameserver {server}" for server in dict.fromkeys(servers)]
    lines += [f"options {' '.join(options)}"] if options else []
    return "\n".join(lines) + "\n"


def _is_dns_add_on(pod: Obj) -> bool:
    return (pod["metadata"].get("labels") or {}).get("k8s-app") in ("kube-dns", "coredns")


def _is_reached(server: str) -> bool:
    """Return whether pods can reach a name server of the machine.

    They have a loopback interface of their own, where no stub such as systemd-resolved's listens,
    and leave the cluster only by IPv4.
    """
    try:
        address = ipaddress.IPv4Address(server)
    except ValueError:
        return False
    return not (address.is_loopback or address.is_unspecified)


def parse_resolv_conf(text: str) -> tuple[list[str], list[str], list[str]]:
    servers: list[str] = []
    search: list[str] = []
    options: dict[str, str] = {}
    for line in text.split("\n"):
        words = re.split("[#;]", line)[0].split()
        if words[:1] == ["nameserver"]:
            servers += words[1:2]
        elif words[:1] in (["search"], ["domain"]):
            # systemd writes "search .", which breaks external names with musl.
            names = (word.removesuffix(".") for word in words[1:])
            search = [name for name in names if name and name.isascii()]
        elif words[:1] == ["options"]:
            options |= {word.partition(":")[0]: word for word in words[1:]}
    return servers, search, list(options.values())


def own_addresses(hosts: str) -> list[str]:
    """Read a pod's addresses back from its `hosts_file`. One with hostNetwork has none."""
    if not hosts.startswith(POD_HOSTS):
        return []
    own = hosts.removeprefix(POD_HOSTS).partition("\n\n")[0]
    return [line.partition("\t")[0] for line in own.splitlines() if line]


def hosts_file(
    pod: Obj, *, ips: Sequence[str], hostname: str, domain: str, machine: str = ""
) -> str:
    """Generate a pod's /etc/hosts. `machine` is the node's own, used for hostNetwork pods."""
    own = [f"{ip}\t" + (f"{hostname}.{domain}\t" if domain else "") + hostname for ip in ips]
    if pod["spec"].get("hostNetwork"):
        lines = ["# Kubernetes-managed hosts file (host network).", *machine.splitlines(), *own]
    else:
        lines = [POD_HOSTS, *own]
    aliases = pod["spec"].get("hostAliases") or ()
    if aliases:
        lines += ["", "# Entries added by HostAliases."]
        lines += ["\t".join([alias["ip"], *alias.get("hostnames", ())]) for alias in aliases]
    return "\n".join(lines) + "\n"
