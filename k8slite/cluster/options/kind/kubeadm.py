"""Translates kubeadm config patches, one setting at a time."""

from __future__ import annotations

import contextlib
import ipaddress
import posixpath
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from k8slite.api.encoding import yaml_codec
from k8slite.cluster.options.kind.features import check_api
from k8slite.cluster.options.kind.format import Cluster, Node, unsupported
from k8slite.cluster.options.kind.plan import Plan
from k8slite.cluster.options.kind.tuning import tunes_kubeadm
from k8slite.cluster.settings.option_types import SCALAR
from k8slite.cluster.settings.spec import ADMISSION_PLUGINS, APISERVER_FILES
from k8slite.grammar.fields import BOOLEAN, TEXT, Invalid, Key, Type, at, list_of, mapping, unknown

INIT: Final = "InitConfiguration"
JOIN: Final = "JoinConfiguration"
CLUSTER: Final = "ClusterConfiguration"
KUBELET: Final = "KubeletConfiguration"
PROXY: Final = "KubeProxyConfiguration"
KINDS: Final = (INIT, JOIN, CLUSTER, KUBELET, PROXY)
LIST: Final = list_of(Type(lambda value: value, {}))
FILES: Final = {
    **{f"apiServer.{o.replace('_', '-')}": o for o in ("token_auth_file", *APISERVER_FILES)},
    "scheduler.config": "scheduler_config",
}
WORDS: Final = {
    **{f"apiServer.{o.replace('_', '-')}": o for o in ADMISSION_PLUGINS},
    "apiServer.service-node-port-range": "service_node_port_range",
    "controllerManager.controllers": "controllers",
    "networking.podSubnet": "pod_cidr",
    "networking.serviceSubnet": "service_cidr",
}
METRICS_PORTS: Final = {
    "etcd.local.listen-metrics-urls": 2381,
    "scheduler.bind-address": 10259,
    "controllerManager.bind-address": 10257,
    "metricsBindAddress": 10249,
}
"""The settings that say where a component serves metrics, and the port that it has here."""
HOLDS_ANYWAY: Final = {
    "apiServer.allow-privileged": ("true",),
    "apiServer.anonymous-auth": ("true",),
    "apiServer.audit-log-format": ("json",),
    "apiServer.authorization-mode": ("Node,RBAC", "RBAC,Node"),
    "apiServer.enable-aggregator-routing": ("true",),
    "apiServer.service-account-issuer": ("https://kubernetes.default.svc",),
    "apiServer.service-account-key-file": ("/etc/kubernetes/pki/sa.pub",),
    "apiServer.service-account-signing-key-file": ("/etc/kubernetes/pki/sa.key",),
    "networking.dnsDomain": ("cluster.local",),
    "clusterDomain": ("cluster.local",),
    "failSwapOn": ("false",),
    "nodeRegistration.fail-swap-on": ("false",),
    "nodeRegistration.authentication-token-webhook": ("true",),
    "nodeRegistration.authorization-mode": ("Webhook",),
}
"""Settings with the values for which there is nothing to do."""


class Setting(NamedTuple):
    """One value from a kubeadm patch. `where` is the patch's path within the file."""

    kind: str
    path: tuple[str, ...]
    value: Any
    where: tuple[Key, ...]

    @property
    def name(self) -> str:
        """The setting's path without the key of arguments, such as `apiServer.audit-log-path`."""
        return ".".join(key for key in self.path if not key.lower().endswith("extraargs"))

    @property
    def text(self) -> str:
        return str(SCALAR.read(self.value))

    @contextlib.contextmanager
    def located(self) -> Iterator[None]:
        with at(*self.where):
            try:
                yield
            except Invalid as error:
                raise Invalid(f"{'.'.join((self.kind, *self.path))}: {error.message}") from None


def apply_patches(cluster: Cluster, plan: Plan) -> None:
    """Add kubeadm's patches, or their refusals, to the plan: the cluster's before each node's."""
    shared = list(_settings(cluster, (), plan))
    own = [list(_settings(node, ("nodes", n), plan)) for n, node in enumerate(cluster.nodes)]
    # The first control plane's configuration of the kubelet becomes that of all nodes.
    shared += [each for each in own[plan.first] if each.kind == KUBELET]
    for index, settings in enumerate(own):
        read = (INIT, CLUSTER, KUBELET, PROXY) if index == plan.first else (JOIN, KUBELET)
        for kind in dict.fromkeys(each.kind for each in settings if each.kind not in read):
            plan.notes.append(f"as in kind, a {kind} has no effect on {plan.nodes[index].name}")
        effective = [each for each in (*shared, *settings) if each.kind in read]
        for setting in effective:
            with plan.checking(), setting.located():
                if setting.kind in (INIT, JOIN, KUBELET):
                    _apply_to_node(setting, plan, index)
                else:
                    _apply_to_cluster(setting, plan, effective)


def _settings(patched: Cluster | Node, where: tuple[Key, ...], plan: Plan) -> Iterator[Setting]:
    for index, text in enumerate(patched.kubeadm_config_patches):
        with plan.checking(*(place := (*where, "kubeadmConfigPatches", index))):
            for document in filter(None, yaml_codec.load_all(text)):
                fields = dict(mapping(document))
                kind = _known(fields.pop("kind", ""))
                fields |= {"apiVersion": None, "metadata": None}
                yield from (Setting(kind, *leaf, place) for leaf in _leaves((), fields))
    for index, patch in enumerate(patched.json_patches):
        with plan.checking(*(place := (*where, "kubeadmConfigPatchesJSON6902", index))):
            for step in map(mapping, LIST.read(yaml_codec.load(patch.patch))):
                if step.get("op") not in ("add", "replace"):
                    plan.refusals.append(unsupported(f"the operation {step.get('op')}", *place))
                    continue
                path = TEXT.read(step.get("path")).split("/")[1:]
                value = step.get("value")
                if path[-1:] == ["-"]:
                    path, value = path[:-1], [value]
                leaves = _leaves(tuple(key.replace("~1", "/") for key in path), value)
                yield from (Setting(_known(patch.kind), *leaf, place) for leaf in leaves)


def _known(kind: object) -> str:
    if not isinstance(kind, str) or kind not in KINDS:
        raise Invalid(unknown("kind", kind, KINDS))
    return kind


def _leaves(path: tuple[str, ...], value: Any) -> Iterator[tuple[tuple[str, ...], Any]]:
    last = path[-1] if path else ""
    if isinstance(value, list) and last.lower().endswith("extraargs"):  # since kubeadm's v1beta4
        value = {TEXT.read(each.get("name")): each.get("value") for each in map(mapping, value)}
    if isinstance(value, Mapping):
        for key, each in value.items():
            yield from _leaves((*path, key), each)
    elif value is not None or last == "taints":
        yield path, value


def _split(text: str) -> list[str]:
    return [word.strip() for word in text.split(",") if word.strip()]


def _assignments(text: str) -> dict[str, str]:
    return {
        key.strip(): value.strip() for key, _, value in (w.partition("=") for w in _split(text))
    }


def _apply_to_node(setting: Setting, plan: Plan, index: int) -> None:
    match setting.name:
        case "nodeRegistration.node-labels":
            plan.change(index, labels=_assignments(setting.text))
        case "nodeRegistration.taints":
            plan.change(index, taints=setting.value)
        case "nodeRegistration.register-with-taints":
            taints = dict.fromkeys((*plan.nodes[index].taints, *_split(setting.text)))
            plan.change(index, taints=list(taints))
        case "nodeRegistration.name":
            plan.change(index, name=setting.value)
        case "nodeRegistration.max-pods" | "maxPods":
            plan.change(index, capacity={"pods": setting.text})
        case "nodeRegistration.eviction-hard":
            _set_eviction(_assignments(setting.text.replace("<", "=")), plan, index)
        case _ if setting.path[0] == "evictionHard":
            _set_eviction({setting.path[-1]: setting.value}, plan, index)
        case _:
            _apply_to_any(setting, plan)


def _set_eviction(thresholds: Mapping[str, Any], plan: Plan, index: int) -> None:
    own = {key: least for key, least in thresholds.items() if not key.startswith("imagefs.")}
    if any(least != "0%" for key, least in thresholds.items() if key not in own):
        raise unsupported("images are on the node's file system, so set nodefs instead of imagefs")
    plan.change(index, evictionHard=own)


def _apply_to_cluster(setting: Setting, plan: Plan, others: list[Setting]) -> None:
    name = setting.name
    if name in WORDS:
        plan.options[WORDS[name]] = ",".join(_split(setting.text))
    elif name in FILES:
        if not (path := _on_machine(setting, plan, others)):
            raise unsupported(f"no entry of extraMounts has the file {setting.text}")
        plan.options[FILES[name]] = path
    elif name in METRICS_PORTS and (ports := _exposed_ports(setting)):
        plan.options["metrics"] = True
        if METRICS_PORTS[name] not in ports:
            plan.notes.append(f"{name}: these metrics are always at port {METRICS_PORTS[name]}")
    elif name == "apiServer.certSANs":
        plan.add("cert_sans", *list_of(TEXT).read(setting.value))
    elif name == "apiServer.runtime-config":
        for api, wanted in _assignments(setting.text).items():
            with plan.checking(), setting.located():
                check_api(api, wanted)
    elif name.startswith("apiServer.audit-log-") and name.endswith(("path", "age", "up", "size")):
        if name.endswith("path") and _on_machine(setting, plan, others):
            raise unsupported("audit logs are always in logs/ of the cluster's directory")
        plan.notes.append(
            "audit logs are in logs/ of the cluster's directory, and rotate at 100 MB"
        )
    elif name.startswith("apiServer.oidc-"):
        raise unsupported("write an AuthenticationConfiguration, for `authentication-config`")
    elif (setting.kind, name) == (PROXY, "mode"):
        plan.options["proxy"] = setting.text
    elif (setting.kind, name) == (PROXY, "ipvs.scheduler"):
        plan.options["ipvs_scheduler"] = setting.text
    elif (setting.kind, name) == (PROXY, "ipvs.strictARP"):
        plan.options["ipvs_strict_arp"] = BOOLEAN.read(setting.value)
    elif not name.endswith(".extraVolumes"):  # they only lead to the files of other settings
        _apply_to_any(setting, plan)


def _exposed_ports(setting: Setting) -> list[int]:
    """List the ports that a setting's addresses or URLs open beyond the loopback interface."""
    ports = []
    for word in _split(str(setting.value)):
        address = word.rpartition("//")[2]
        is_bare_ipv6 = address.count(":") > 1 and "[" not in address
        with contextlib.suppress(ValueError):  # no IP address, such as localhost
            url = urlsplit(f"//[{address}]" if is_bare_ipv6 else f"//{address}")
            if not ipaddress.ip_address(url.hostname or "::").is_loopback:
                ports.append(url.port or METRICS_PORTS[setting.name])
    return ports


def _apply_to_any(setting: Setting, plan: Plan) -> None:
    """Add a setting to the plan that any component may have, such as its feature gates."""
    if setting.path[0] == "featureGates" and setting.kind != CLUSTER:
        plan.set_gate(setting.path[-1], BOOLEAN.read(setting.value))
    elif setting.path[-1] == "feature-gates":
        for gate, wanted in _assignments(setting.text).items():
            with plan.checking(), setting.located():
                plan.set_gate(gate, wanted.lower() == "true")
    elif setting.path[-1] == "v":
        plan.notes.append("components have one level of logging, so `v` changes nothing")
    elif tunes_kubeadm(setting.kind, setting.name):
        plan.ignored.append(setting.name)
    elif setting.name not in HOLDS_ANYWAY:
        raise unsupported("it has no such setting, and a test might depend on it")
    elif setting.text not in (values := HOLDS_ANYWAY[setting.name]):
        raise unsupported(f"it is always {values[0]}")


def _on_machine(setting: Setting, plan: Plan, others: list[Setting]) -> str:
    """Follow a path from a component's pod to its node, and from there to the machine."""
    path = posixpath.normpath(setting.text)
    volumes = [each.value for each in others if each.name == f"{setting.path[0]}.extraVolumes"]
    for volume in (mapping(each) for listed in volumes for each in LIST.read(listed)):
        inner, outer = (TEXT.read(volume.get(key)).rstrip("/") for key in ("mountPath", "hostPath"))
        if f"{path}/".startswith(f"{inner}/"):
            return plan.nodes[plan.first].on_machine(outer + path.removeprefix(inner))
    return plan.nodes[plan.first].on_machine(path)
