"""The options of `k8slite up`, each declared once as a field of `UpOptions`. Pure.

A declaration gives the flag with its help (`options/flags.py`), the field of a description with its
schema (`options/description.py`), and the stored field of `ClusterSpec`, which `options/reading.py`
fills. The default None means "not stated": `new_spec` then decides, and `ClusterSpec` declares the
field again, with the value for clusters that were stored before the option existed.
"""

from __future__ import annotations

import argparse
import enum
import functools
from typing import TYPE_CHECKING, Any, Final

import attrs

from k8slite.cluster.settings import egress
from k8slite.cluster.settings.address_ranges import DEFAULT_PODS, DEFAULT_SERVICES, NODE_POOLS
from k8slite.cluster.settings.mounts import SYNTAX, parse_mounts
from k8slite.cluster.settings.option_types import (
    FILE,
    MOUNTS,
    PATH,
    PATH_LIST,
    PORTS,
    SCALAR,
    SWITCH,
    TIME,
    WORDS,
    assignments,
    joined,
    numbers,
)
from k8slite.cluster.settings.store_backends import (
    BUILT_IN,
    DEFAULT_STORE,
    find_store,
    why_no_store,
)
from k8slite.cluster.settings.timings import Timings, with_store_timers
from k8slite.grammar.fields import BOOLEAN, TEXT, Invalid, Type, choice, integer, matching
from raftkv.base.duration import seconds_of

if TYPE_CHECKING:
    from k8slite.cluster.settings.node_settings import NodeSettings

PROXIES: Final = ("iptables", "nftables", "ipvs", "userspace", "none")
IPVS_SCHEDULERS: Final = ("rr", "wrr", "lc", "wlc", "sh", "dh", "mh", "sed", "nq", "lblc", "lblcr")
IP_FAMILIES: Final = ("ipv4", "ipv4,ipv6")
STORES: Final = tuple(BUILT_IN)
CONTROL_PLANES_MAX: Final = 9
FAKE_NODES_MAX: Final = 5000
QUOTA_BYTES_MIN: Final = 4 * 1024**2
"""With less, the objects of a new cluster might not fit."""
QUOTA_BYTES_MAX: Final = 1024**4
ZONES_MAX: Final = 26
PLUGIN_DIRECTORIES: Final = "/usr/lib/cni:/opt/cni/bin"

# The titles of the groups in `up --help`.
SIZE, PODS, RANGES = "size and timing", "pods and services", "address ranges"
STORE, CONFIGURATION = "store", "configuration"
ENDPOINT = "the control plane's address"


class Use(enum.Flag):
    """What commands and tests do with an option, besides creating a cluster with it."""

    NONE = 0
    SIZE = enum.auto()
    """A larger cluster serves a scenario too."""
    SCALES = enum.auto()
    """`up --config` changes it by adding and removing machines."""
    CHANGES_BY_FILE = enum.auto()
    """`up --config` copies it into a running cluster's spec."""
    CHANGES_BY_FLAG = enum.auto()
    """Its flag may differ from an existing cluster's value."""
    ROLLS = enum.auto()
    """A component reads it only when it starts: see `changes/rollout.py`."""
    IN_SUITES = enum.auto()
    """The suites and the search have its flag too."""
    ONLY_AT_CREATION = enum.auto()
    """It says nothing about a cluster that exists, so `--name` does not check it."""
    NOT_RECORDED = enum.auto()
    """A second cluster must not share it, so the dashboard leaves it out of a saved scenario."""

    CHANGES = CHANGES_BY_FILE | CHANGES_BY_FLAG


def flag(
    group: str,
    kind: Type | None,
    words: str,
    default: Any = "",
    *,
    use: Use = Use.NONE,
    family: str = "",
    described: str = "",
    key: str = "",
    **argument: Any,
) -> Any:
    """Declare an option whose values have the type `kind`, and whose help in `group` is `words`.

    `family` names options that are handled alike (see `options_in`). `described` is the help in
    descriptions, and `key` the name there, if they differ. Other keywords, such as `metavar`, go to
    argparse's `add_argument`.
    """
    in_files = {"type": kind, "help": described or words, "key": key}  # as `grammar.fields.option`
    of_flag = {
        "group": group,
        "use": use,
        "family": family,
        "argument": {"help": words, **argument},
    }
    return attrs.field(default=default, metadata=in_files | of_flag)


def _apiserver_file(words: str) -> Any:
    return flag(CONFIGURATION, FILE, words, family="apiserver files")


def _admission_plugins(words: str) -> Any:
    return flag(CONFIGURATION, WORDS, words, family="admission plugins", metavar="LIST")


def _etcd_file(words: str) -> Any:
    return flag(STORE, FILE, words, family="etcd files", use=Use.NOT_RECORDED)


def _range(what: str, default: tuple[str, str]) -> Any:
    words = f"address range for {what}: IPv4, then optionally IPv6 (default: {','.join(default)})"
    return flag(RANGES, TEXT, words, metavar="CIDR[,CIDR]")


def _store(text: str) -> str:
    # A plugin is checked later, so that the error can say if an existing cluster needs it.
    if text.partition("=")[0] in BUILT_IN and (problem := why_no_store(text)):
        raise argparse.ArgumentTypeError(problem)
    return text


def _read_store(value: Any) -> str:
    text: str = TEXT.read(value)
    if problem := why_no_store(text):
        raise Invalid(problem)
    return text


def _time(text: str) -> str:
    try:
        return str(TIME.read(text))
    except Invalid as error:
        raise argparse.ArgumentTypeError(error.message) from None


def _mounts(text: str) -> str:
    try:
        parse_mounts(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return text


class _Joined(argparse.Action):
    """A comma-separated list, to which the flag adds each time that it is given."""

    def __call__(self, parser: Any, namespace: Any, values: Any, option_string: Any = None) -> None:
        before = getattr(namespace, self.dest)
        setattr(namespace, self.dest, f"{before},{values}" if before else values)


# Only its subclasses have instances, and each generated method would delay every command.
@attrs.frozen(kw_only=True, eq=False, repr=False, getstate_setstate=False)
class UpOptions:
    """The options of a cluster, in the order of `up --help`. Lists are comma-separated text."""

    control_planes: int | None = flag(
        SIZE,
        integer(1, CONTROL_PLANES_MAX),
        "number of store members, API servers, schedulers and controllers (default: 3)",
        None,
        use=Use.SIZE | Use.SCALES,
    )
    skip_control_planes: str = flag(
        SIZE,
        numbers(1, CONTROL_PLANES_MAX),
        "numbers that no control plane gets, as after `k8slite remove`",
        metavar="LIST",
        use=Use.SCALES | Use.ONLY_AT_CREATION,
    )
    nodes: int | tuple[NodeSettings, ...] | None = flag(
        SIZE,
        None,  # The grammar of a list is slow to import, so `options/description.py` adds it.
        "number of nodes (default: 2)",
        None,
        described="the number of nodes, or a list with the settings of each (default: 2)",
        use=Use.SIZE | Use.SCALES | Use.IN_SUITES,
    )
    zones: int = flag(
        SIZE,
        integer(1, ZONES_MAX),
        "spread the nodes over N zones (default: 1)",
        1,
        use=Use.SIZE | Use.IN_SUITES,
    )
    fast: bool | None = flag(
        SIZE,
        BOOLEAN,
        "hide failovers and shorten timeouts, so that the cluster recovers in seconds, not "
        "minutes. Software can pass on it and fail on Kubernetes",
        None,
    )
    realistic: bool | None = flag(
        SIZE,
        BOOLEAN,
        "fail as a kubeadm HA cluster does, with its errors and timeouts (default, unless --fast)",
        None,
    )
    upstream: bool = flag(
        SIZE,
        BOOLEAN,
        "run the real etcd, kube-apiserver, kube-controller-manager and kube-scheduler from the "
        "PATH as the control plane; not with --fast",
        False,
        use=Use.IN_SUITES,
    )
    upstream_dir: str = flag(
        SIZE,
        PATH,
        "like --upstream, with the programs in this directory. An upstream cluster that exists is "
        "upgraded to them",
        metavar="DIR",
        use=Use.CHANGES | Use.ROLLS | Use.IN_SUITES,
    )
    api_only: bool = flag(
        SIZE,
        BOOLEAN,
        "run only the store and API servers, like envtest: no controllers, scheduler or nodes",
        False,
    )

    port: int = flag(
        "",
        integer(0, 65535),
        "port of the API server on 127.0.0.1 (default: 6443, or a free one)",
        0,
        metavar="PORT",
        use=Use.NOT_RECORDED,
    )
    publish: str = flag(
        "",
        PORTS,
        "forward a port on 127.0.0.1 to a node port, host port or load balancer: 8080:30080, "
        "0.0.0.0:5353:53/udp, 8080:NAMESPACE/SERVICE:80; may be repeated",
        action=_Joined,
        metavar="PORT:TARGET",
        use=Use.CHANGES | Use.NOT_RECORDED,
    )

    control_plane_endpoint: str = flag(
        ENDPOINT,
        TEXT,
        "a virtual address that your own program, such as kube-vip or keepalived, keeps on the "
        "control planes. Implies a node for each control plane; needs root; not with --fast",
        metavar="IP[:PORT]",
    )
    static_pods: str = flag(
        ENDPOINT,
        PATH_LIST,
        "a Pod manifest, or a directory of them, to run on each control plane's node; may be "
        "repeated",
        action=_Joined,
        metavar="PATH",
    )
    control_plane_files: str = flag(
        ENDPOINT,
        PATH,
        "a directory to copy into the root of each control plane's node, with files such as "
        "etc/haproxy/haproxy.cfg",
        metavar="DIR",
    )
    apiserver_health_check: str = flag(
        ENDPOINT,
        choice("readyz", "tcp"),
        "how the built-in load balancer checks API servers: readyz requests /readyz, and tcp only "
        "connects. Sends the `api` load of scenarios through it; not with --fast",
        metavar="KIND",
    )

    runtime: str = flag(
        PODS,
        matching(
            "auto|oci|cri(=.+)?|process|fake|none", "auto, oci, cri, cri=URL, process, fake or none"
        ),
        "pod runtime: oci (runc or crun containers), cri (containerd), cri=unix:///PATH (an "
        "existing CRI runtime), process (plain processes with access to your files), fake "
        "(simulated pods, for thousands of nodes), or none (pods stay pending) (default: oci if "
        "possible, else none)",
        "auto",
        metavar="KIND",
        use=Use.IN_SUITES,
    )
    proxy: str = flag(
        PODS,
        choice("auto", *PROXIES),
        f"Service proxy mode: {', '.join(PROXIES)} (default: depends on the runtime)",
        "auto",
        metavar="MODE",
    )
    ipvs_scheduler: str = flag(
        PODS,
        choice(*IPVS_SCHEDULERS),
        "load balancing algorithm for --proxy ipvs, such as rr, lc or sh (default: rr)",
        "rr",
        metavar="NAME",
    )
    ipvs_strict_arp: bool = flag(
        PODS,
        BOOLEAN,
        "kube-proxy's strictARP for --proxy ipvs, which MetalLB and kube-vip need: without it, "
        "every node answers ARP for a Service's addresses",
        False,
        use=Use.CHANGES_BY_FLAG,
    )
    ip_families: str = flag(
        PODS,
        choice(*IP_FAMILIES),
        f"{' or '.join(IP_FAMILIES)} (default: ipv4)",
        "ipv4",
        metavar="FAMILIES",
    )
    isolated_nodes: bool | None = flag(
        PODS,
        BOOLEAN,
        "give each node its own root file system, process 1 and machine ID, so that hostPath "
        "volumes and hostPID pods see the node and not this machine (default: true for "
        "containers; --isolated-nodes=false lets pods change this machine's files)",
        None,
        use=Use.IN_SUITES,
    )
    mount: str = flag(
        PODS,
        MOUNTS,
        "share a directory, file or device of this machine with all nodes, where pods use it as a "
        "hostPath: ./site:/srv/site:ro, or /dev/kvm; may be repeated",
        action=_Joined,
        type=_mounts,
        metavar=SYNTAX,
        use=Use.CHANGES | Use.IN_SUITES,
    )
    disable_default_cni: bool = flag(
        PODS,
        BOOLEAN,
        "leave the pod network to an add-on such as Flannel or Calico; nodes are NotReady until "
        "you install one",
        False,
        key="disableDefaultCNI",
        use=Use.IN_SUITES,
    )
    disable_service_load_balancer: bool = flag(
        PODS,
        BOOLEAN,
        "leave Services of type LoadBalancer to an add-on such as MetalLB or kube-vip",
        False,
    )
    cni_conf: str = flag(
        PODS,
        PATH,
        "use CNI plugins for pod networking: a .conflist or .conf file, or a directory whose "
        "first such file is used; {{.PodCIDR}} expands to each node's pod range",
    )
    cni_bin_dir: str = flag(
        PODS,
        TEXT,
        f"directories that contain the CNI plugins (default: {PLUGIN_DIRECTORIES})",
        metavar="DIRS",
    )
    runtime_handlers: str = flag(
        PODS,
        assignments(TEXT),
        "with --runtime cri, a further RuntimeClass handler: an OCI runtime, as in crun=crun, or a "
        "containerd shim, as in runsc=io.containerd.runsc.v1[:CONFIG]; may be repeated",
        action=_Joined,
        metavar="LIST",
    )
    load_image: str = flag(
        PODS,
        PATH_LIST,
        "an image archive or OCI layout to load before the nodes of a new cluster start; may be "
        "repeated",
        action=_Joined,
        metavar="PATH",
        use=Use.ONLY_AT_CREATION,
    )
    registry_mirrors: str = flag(
        PODS,
        assignments(WORDS),
        "registry mirror to try first, such as docker.io=https://mirror.example.com",
        action=_Joined,
        metavar="LIST",
        use=Use.CHANGES_BY_FILE,
    )
    allow_egress: str = flag(
        PODS,
        egress.DESTINATIONS,
        f"{egress.HELP} (default: all for `up`, none in tests)",
        described="what pods and webhook calls may reach outside the cluster: true, false or a "
        "list of destinations (default: true for `up`, false in tests)",
        **egress.ARGUMENT,
        use=Use.IN_SUITES | Use.NOT_RECORDED,
    )
    host_loopback_ports: str = flag(
        PODS,
        joined(SCALAR),
        "TCP ports on this machine's localhost that pods may reach at host.k8slite.internal, "
        "such as 5432,8080",
        action=_Joined,
        metavar="LIST",
        use=Use.CHANGES,
    )

    node_cidr: str = flag(
        RANGES,
        TEXT,
        "address range from which nodes and load balancers get a /24; can be changed while the "
        f"cluster is stopped (default: the first of {', '.join(NODE_POOLS)} that this machine "
        "does not route)",
        metavar="CIDR",
        use=Use.CHANGES_BY_FLAG | Use.NOT_RECORDED,
    )
    pod_cidr: str = _range("pods", DEFAULT_PODS)
    service_cidr: str = _range("services", DEFAULT_SERVICES)
    service_node_port_range: str = flag(
        RANGES,
        TEXT,
        "port range for NodePort Services (default: 30000-32767)",
        metavar="FIRST-LAST",
    )

    store: str = flag(
        STORE,
        Type(_read_store, {"type": "string", "pattern": "^[^=]+(=.+)?$"}),
        "where objects are stored: raftkv (replicated, on disk), memory (lost when the API "
        "server stops), etcd=URL[,URL...] (an external etcd cluster), or the name of an installed "
        "store plugin (default: raftkv)",
        DEFAULT_STORE,
        type=_store,
        use=Use.NOT_RECORDED,
    )
    heartbeat_interval: str = flag(
        STORE,
        TIME,
        "time between the Raft leader's heartbeats (default: 100ms)",
        type=_time,
        metavar="TIME",
        use=Use.CHANGES | Use.ROLLS,
    )
    election_timeout: str = flag(
        STORE,
        TIME,
        "how long store members wait for a silent leader before they elect another; at least "
        "five heartbeat intervals (default: 1s, or 500ms with --fast)",
        type=_time,
        metavar="TIME",
        use=Use.CHANGES | Use.ROLLS,
    )
    quota_backend_bytes: int = flag(
        STORE,
        integer(0, QUOTA_BYTES_MAX),
        "size at which the store raises the NOSPACE alarm and refuses writes (default: 2 GiB)",
        0,
        metavar="BYTES",
        use=Use.CHANGES | Use.ROLLS,
    )
    etcd_cafile: str = _etcd_file(
        "CA certificate for verifying etcd (default: the system's trusted CAs)"
    )
    etcd_certfile: str = _etcd_file("client certificate for etcd")
    etcd_keyfile: str = _etcd_file("private key for the etcd client certificate")
    etcd_prefix: str = flag(
        STORE,
        TEXT,
        "prefix of all keys in etcd (default: /registry)",
        "/registry",
        metavar="PREFIX",
        use=Use.NOT_RECORDED,
    )
    etcd_compaction_interval: str = flag(
        STORE,
        SCALAR,
        "compact etcd history older than this; 0 disables compaction (default: 5m)",
        "5m",
        metavar="TIME",
        use=Use.CHANGES_BY_FLAG | Use.NOT_RECORDED,
    )

    metrics: bool = flag(
        CONFIGURATION,
        BOOLEAN,
        "let Prometheus scrape each control plane component, proxy and DNS server at kubeadm's "
        "ports; can be turned on while the cluster is stopped",
        False,
        use=Use.CHANGES_BY_FLAG,
    )
    cert_sans: str = flag(
        CONFIGURATION,
        WORDS,
        "extra host names and IP addresses for the API server's certificate",
        metavar="LIST",
    )
    token_auth_file: str = flag(
        CONFIGURATION, FILE, 'file of bearer tokens, one per line: token,user,uid,"group,group"'
    )
    admission_control_config_file: str = _apiserver_file(
        "an AdmissionConfiguration: Pod Security, event rate limits"
    )
    audit_policy_file: str = _apiserver_file(
        "an audit Policy; logs are logs/*-audit.log in the cluster's directory"
    )
    encryption_provider_config: str = _apiserver_file(
        "an EncryptionConfiguration: which kinds are stored encrypted"
    )
    authentication_config: str = _apiserver_file(
        "an AuthenticationConfiguration: OpenID Connect, anonymous requests"
    )
    authentication_token_webhook_config_file: str = _apiserver_file(
        "kubeconfig of a webhook that checks tokens"
    )
    authorization_config: str = _apiserver_file(
        "an AuthorizationConfiguration: authorizers and their order"
    )
    enable_admission_plugins: str = _admission_plugins(
        "admission plugins to enable besides the default ones: A,B"
    )
    disable_admission_plugins: str = _admission_plugins("default admission plugins to disable")
    feature_gates: str = flag(
        CONFIGURATION,
        assignments(SWITCH),
        "feature gates to set, such as MaxUnavailableStatefulSet=true",
        metavar="LIST",
    )
    scheduler_config: str = flag(
        CONFIGURATION, FILE, "a KubeSchedulerConfiguration: profiles, plugins, extenders"
    )
    controllers: str = flag(
        CONFIGURATION,
        WORDS,
        "which controllers run: '*' for the default ones, 'foo' to enable one, '-foo' to "
        "disable one (default: *)",
        metavar="LIST",
    )

    @property
    def given_timers(self) -> tuple[float, float]:
        """The seconds of --heartbeat-interval and --election-timeout, or 0 where not given."""
        return seconds_of(self.heartbeat_interval or 0), seconds_of(self.election_timeout or 0)

    def tuned(self, timings: Timings) -> Timings:
        """Apply --heartbeat-interval and --election-timeout to timings. Raises ValueError."""
        if any(self.given_timers) and not find_store(self.store).backend.has_members:
            given = "--election-timeout" if self.election_timeout else "--heartbeat-interval"
            raise ValueError(f"{given} configures the cluster's own store: leave out --store")
        return with_store_timers(timings, *self.given_timers)


def options_in(family: str) -> dict[str, str]:
    """The help of each option of a family, by the option's name."""
    fields = attrs.fields(UpOptions)
    return {f.name: f.metadata["help"] for f in fields if f.metadata["family"] == family}


@functools.cache
def options_with(use: Use) -> tuple[str, ...]:
    """The names of the options that have this use."""
    return tuple(field.name for field in attrs.fields(UpOptions) if use in field.metadata["use"])
