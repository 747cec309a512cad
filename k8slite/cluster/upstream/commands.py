"""The flags of the upstream programs.

They follow kubeadm's, and leave failure detection at its defaults. `pki` is a directory that
`credentials.py` has filled.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from k8slite.cluster.options.flags import flag_of
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ADMISSION_PLUGINS, APISERVER_FILES, ClusterSpec, Component
from k8slite.cluster.settings.timings import REALISTIC, store_timers
from k8slite.cluster.state import creation_log, pod_audit
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.upstream.addresses import (
    ETCD_CLIENT_PORT,
    ETCD_PEER_PORT,
    etcd_url,
    private_address,
)
from raftkv.base.etcd_program import member_flags

PASSED_ON: Final = {
    "raftkv": (),
    "apiserver": (
        *APISERVER_FILES, *ADMISSION_PLUGINS, "token_auth_file", "service_node_port_range",
        "feature_gates",
    ),
    "controller-manager": ("controllers", "feature_gates"),
    "scheduler": ("feature_gates",),
}  # fmt: skip
"""The options of `up` that are also flags of each role's program."""
PACKAGE: Final = Path(__file__).parents[2]
AUTHORIZATION: Final = "--authorization-mode=Node,RBAC"
OWN_ACCOUNTS: Final = "--use-service-account-credentials"


def apiserver_flags(
    pki: Path, host: str, port: int, stores: Sequence[str], services: str
) -> list[str]:
    """Return kube-apiserver's flags, except for authorization. `stores` are etcd's URLs."""
    store_tls = [
        f"--etcd-cafile={pki}/store-ca.crt",
        f"--etcd-certfile={pki}/store-client.crt",
        f"--etcd-keyfile={pki}/store-client.key",
    ]
    return [
        f"--advertise-address={host}",
        f"--secure-port={port}",
        f"--etcd-servers={','.join(stores)}",
        *(store_tls if stores[0].startswith("https:") else ()),
        f"--tls-cert-file={pki}/apiserver.crt",
        f"--tls-private-key-file={pki}/apiserver.key",
        f"--client-ca-file={pki}/ca.crt",
        f"--kubelet-client-certificate={pki}/apiserver-kubelet-client.crt",
        f"--kubelet-client-key={pki}/apiserver-kubelet-client.key",
        "--kubelet-preferred-address-types=InternalIP",
        f"--proxy-client-cert-file={pki}/front-proxy-client.crt",
        f"--proxy-client-key-file={pki}/front-proxy-client.key",
        f"--requestheader-client-ca-file={pki}/front-proxy-ca.crt",
        "--requestheader-allowed-names=front-proxy-client",
        "--requestheader-username-headers=X-Remote-User",
        "--requestheader-group-headers=X-Remote-Group",
        "--requestheader-extra-headers-prefix=X-Remote-Extra-",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={pki}/service-accounts.pub",
        f"--service-account-signing-key-file={pki}/service-accounts.key",
        f"--service-cluster-ip-range={services}",
        "--allow-privileged",
        "--enable-admission-plugins=NodeRestriction",
        "--enable-bootstrap-token-auth",
    ]


def elected_flags(role: str, pki: Path, server: str) -> list[str]:
    """Return the flags of the scheduler or the controller manager. `server` is HOST:PORT."""
    flags = [
        f"--kubeconfig={pki}/{role}.kubeconfig",
        f"--master=https://{server}",
        "--bind-address=127.0.0.1",
        f"--tls-cert-file={pki}/{role}.crt",
        f"--tls-private-key-file={pki}/{role}.key",
    ]
    if role == "scheduler":
        return flags
    return [
        *flags,
        f"--root-ca-file={pki}/ca.crt",
        f"--cluster-signing-cert-file={pki}/ca.crt",
        f"--cluster-signing-key-file={pki}/ca.key",
        f"--service-account-private-key-file={pki}/service-accounts.key",
        OWN_ACCOUNTS,
        f"--flex-volume-plugin-dir={pki}/volume-plugins",  # or it creates a directory in /usr
    ]


def flags_of(component: Component, spec: ClusterSpec, place: Place, layout: Layout) -> list[str]:
    """Return the flags of a component of `up --upstream`."""
    policy = Path(spec.audit_policy_file)
    # The policy of `k8slite.testing` is ours to extend, unlike a policy of the user.
    if component.role == "apiserver" and policy.is_relative_to(PACKAGE):
        policy = creation_log.write_audit_policy(layout, policy)
        spec = attrs.evolve(spec, audit_policy_file=str(policy))
    given = ((option, getattr(spec, option)) for option in PASSED_ON[component.role])
    passed_on = [f"{flag_of(option)}={value}" for option, value in given if value]
    if component.role == "raftkv":
        return [*etcd_flags(component, spec, layout)]
    if component.role == "apiserver":
        return [*_server_flags(component, spec, place, layout), *passed_on]
    server = f"{private_address('apiserver', component.number)}:{place.port}"
    return [*elected_flags(component.role, layout.pki, server), *passed_on]


def versioned_etcd_flags(version: tuple[int, ...]) -> list[str]:
    """Return those of kubeadm's etcd flags whose names depend on etcd's version."""
    if version >= (3, 6):
        return ["--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s"]
    flags = ["--experimental-initial-corrupt-check=true"]
    if version >= (3, 4, 13):
        flags.append("--experimental-watch-progress-notify-interval=5s")
    return flags


def etcd_flags(member: Component, spec: ClusterSpec, layout: Layout) -> Iterator[str]:
    numbers = spec.member_numbers
    peers = {Component(member.role, n).name: etcd_url(n, ETCD_PEER_PORT) for n in numbers}
    client_url = etcd_url(member.number, ETCD_CLIENT_PORT)
    # As with kubeadm, whose API servers and probes reach their member at the loopback address.
    listeners = f"https://127.0.0.1:{ETCD_CLIENT_PORT},{client_url}"
    for flag in member_flags(member.name, layout.data(member.name), client_url, peers):
        is_listener = flag.startswith("--listen-client-urls=")
        yield f"--listen-client-urls={listeners}" if is_listener else flag
    yield "--listen-metrics-urls=http://127.0.0.1:2381"
    yield "--snapshot-count=10000"
    if any(spec.given_timers):
        heartbeat, election = store_timers(REALISTIC, *spec.given_timers)
        yield f"--heartbeat-interval={int(round(1000 * heartbeat, 6))}"
        yield f"--election-timeout={round(1000 * election)}"
    if spec.quota_backend_bytes:
        yield f"--quota-backend-bytes={spec.quota_backend_bytes}"
    for side in ("", "peer-"):
        yield f"--{side}cert-file={layout.pki}/{member.name}.crt"
        yield f"--{side}key-file={layout.pki}/{member.name}.key"
        yield f"--{side}trusted-ca-file={layout.pki}/store-ca.crt"
        yield f"--{side}client-cert-auth"


def _server_flags(
    server: Component, spec: ClusterSpec, place: Place, layout: Layout
) -> Iterator[str]:
    host, port = place.apiserver_for_pods(server.number)
    store = etcd_url(server.number, ETCD_CLIENT_PORT)
    # The first issuer signs. The one in `apiserver_flags` keeps existing tokens valid.
    yield "--service-account-issuer=https://kubernetes.default.svc.cluster.local"
    yield from apiserver_flags(layout.pki, host, port, [store], place.service_cidr)
    yield f"--kubelet-certificate-authority={layout.pki}/ca.crt"
    yield "--enable-aggregator-routing"  # no proxy runs beside it, so it cannot use cluster IPs
    yield "--shutdown-watch-termination-grace-period=2s"  # or each restart would take a minute
    if not spec.authorization_config:
        yield AUTHORIZATION
    if spec.audit_policy_file:
        yield f"--audit-log-path={layout.logs}/{server.name}-audit.log"
    elif pod_audit.switch_file(layout).exists():
        yield f"--audit-policy-file={creation_log.write_audit_policy(layout, pod_audit.POLICY)}"
        yield f"--audit-log-path={pod_audit.log_of(server.name, layout, spec)}"
        yield "--audit-log-maxbackup=1"
