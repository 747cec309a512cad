"""The checks of the level "baseline", which prevents known privilege escalations."""

from __future__ import annotations

from k8slite.api.meta import Obj
from k8slite.api.pod_security.checks import (
    Check,
    Found,
    Pod,
    containers,
    plural,
    quoted,
    setters,
    values,
)
from k8slite.api.status import quote

_APPARMOR = "container.apparmor.security.beta.kubernetes.io/"
_CAPABILITIES = frozenset(
    (
        "AUDIT_WRITE",
        "CHOWN",
        "DAC_OVERRIDE",
        "FOWNER",
        "FSETID",
        "KILL",
        "MKNOD",
        "NET_BIND_SERVICE",
        "SETFCAP",
        "SETGID",
        "SETPCAP",
        "SETUID",
        "SYS_CHROOT",
    )
)
_SELINUX_TYPES = {
    "": 0,
    "container_t": 0,
    "container_init_t": 0,
    "container_kvm_t": 0,
    "container_engine_t": 31,
}
_SYSCTLS = {
    "kernel.shm_rmid_forced": 0,
    "net.ipv4.ip_local_port_range": 0,
    "net.ipv4.tcp_syncookies": 0,
    "net.ipv4.ping_group_range": 0,
    "net.ipv4.ip_unprivileged_port_start": 0,
    "net.ipv4.ip_local_reserved_ports": 27,
    "net.ipv4.tcp_keepalive_time": 29,
    "net.ipv4.tcp_fin_timeout": 29,
    "net.ipv4.tcp_keepalive_intvl": 29,
    "net.ipv4.tcp_keepalive_probes": 29,
    "net.ipv4.tcp_rmem": 32,
    "net.ipv4.tcp_wmem": 32,
}
"""Allowed sysctls, and since which minor version."""


def _app_armor(pod: Pod) -> Found | None:
    def bad(context: Obj) -> str:
        kind = (context.get("appArmorProfile") or {}).get("type", "RuntimeDefault")
        return "" if kind in ("RuntimeDefault", "Localhost") else kind

    annotations = sorted(
        f"{key}={quote(value)}"
        for key, value in (pod.metadata.get("annotations") or {}).items()
        if key.startswith(_APPARMOR)
        and value not in ("", "runtime/default")
        and not value.startswith("localhost/")
    )
    who = [text for text in (setters(pod, bad),) if text]
    if annotations:
        who.append(plural("annotation", annotations))
    if not who:
        return None
    named = values(pod, bad) + annotations
    return Found(
        plural("forbidden AppArmor profile", named),
        f"{' and '.join(who)} must not set AppArmor profile type to {quoted(named)}",
    )


def added(pod: Pod, allowed: frozenset[str]) -> str:
    """Return the message about added capabilities that are not allowed, or "" if there are none."""
    bad = [
        (name, more)
        for name, context in pod.contexts()
        if (more := set((context.get("capabilities") or {}).get("add") or ()) - allowed)
    ]
    if not bad:
        return ""
    capabilities = sorted(set().union(*(more for _, more in bad)))
    return (
        f"{containers([name for name, _ in bad])} must not include {quoted(capabilities)} "
        "in securityContext.capabilities.add"
    )


def _capabilities(pod: Pod) -> Found | None:
    text = added(pod, _CAPABILITIES)
    return Found("non-default capabilities", text) if text else None


def _host_namespaces(pod: Pod) -> Found | None:
    fields = [f for f in ("hostNetwork", "hostPID", "hostIPC") if pod.spec.get(f)]
    return Found("host namespaces", ", ".join(f"{f}=true" for f in fields)) if fields else None


def _host_paths(pod: Pod) -> Found | None:
    names = [v.get("name", "") for v in pod.spec.get("volumes") or () if "hostPath" in v]
    text = f"{plural('volume', names)} {quoted(names)}"
    return Found("hostPath volumes", text) if names else None


def _host_ports(pod: Pod) -> Found | None:
    taken = {
        container.get("name", ""): ports
        for container in pod.containers
        if (
            ports := [str(p["hostPort"]) for p in container.get("ports") or () if p.get("hostPort")]
        )
    }
    if not taken:
        return None
    numbers = sorted({port for ports in taken.values() for port in ports})
    verb = plural("uses", taken, "use")
    noun = plural("hostPort", numbers)
    return Found("hostPort", f"{containers(list(taken))} {verb} {noun} {', '.join(numbers)}")


def _hosts(container: Obj) -> set[str]:
    """Return the hosts that probes and hooks of a container name, even loopback addresses."""
    hooks = container.get("lifecycle") or {}
    probes = [container.get(f) for f in ("livenessProbe", "readinessProbe", "startupProbe")]
    handlers = [h for h in (*probes, hooks.get("postStart"), hooks.get("preStop")) if h]
    asked = [h.get(f) or {} for h in handlers for f in ("httpGet", "tcpSocket")]
    return {action.get("host", "") for action in asked} - {""}


def _host_probes(pod: Pod) -> Found | None:
    bad = {c.get("name", ""): hosts for c in pod.containers if (hosts := _hosts(c))}
    if not bad:
        return None
    all_hosts = sorted({host for hosts in bad.values() for host in hosts})
    verb = plural("uses", bad, "use")
    noun = plural("probe or lifecycle host", all_hosts, "probe or lifecycle hosts")
    return Found(
        "probe or lifecycle host", f"{containers(list(bad))} {verb} {noun} {quoted(all_hosts)}"
    )


def _privileged(pod: Pod) -> Found | None:
    bad = [name for name, context in pod.contexts() if context.get("privileged")]
    text = f"{containers(bad)} must not set securityContext.privileged=true"
    return Found("privileged", text) if bad else None


def _proc_mount(pod: Pod) -> Found | None:
    bad = [
        (name, kind)
        for name, context in pod.contexts()
        if (kind := context.get("procMount", "Default")) != "Default"
    ]
    if not bad or pod.has_own_users():
        return None
    kinds = quoted(sorted({kind for _, kind in bad}))
    names = containers([name for name, _ in bad])
    return Found("procMount", f"{names} must not set securityContext.procMount to {kinds}")


def _selinux(pod: Pod) -> Found | None:
    def options(context: Obj) -> Obj:
        return context.get("seLinuxOptions") or {}

    def bad_type(context: Obj) -> str:
        kind: str = options(context).get("type", "")
        return "" if pod.minor >= _SELINUX_TYPES.get(kind, pod.minor + 1) else kind

    def bad(context: Obj) -> bool:
        own = options(context)
        return bool(bad_type(context) or own.get("user") or own.get("role"))

    who = setters(pod, bad)
    if not who:
        return None
    types = values(pod, bad_type)
    data = [f"{plural('type', types)} {quoted(types)}"] if types else []
    data += [
        f"{field} may not be set"
        for field in ("user", "role")
        if setters(pod, lambda context, field=field: options(context).get(field))  # type: ignore[misc]
    ]
    text = f"{who} set forbidden securityContext.seLinuxOptions: {'; '.join(data)}"
    return Found("seLinuxOptions", text)


def bad_seccomp(context: Obj) -> str:
    """Return the type of a seccomp profile that is not allowed, or ""."""
    kind: str = (context.get("seccompProfile") or {}).get("type", "RuntimeDefault")
    return "" if kind in ("RuntimeDefault", "Localhost") else kind


def seccomp(pod: Pod) -> Found | None:
    """Check that the pod does not disable seccomp."""
    who = setters(pod, bad_seccomp)
    kinds = quoted(values(pod, bad_seccomp))
    text = f"{who} must not set securityContext.seccompProfile.type to {kinds}"
    return Found("seccompProfile", text) if who else None


def _sysctls(pod: Pod) -> Found | None:
    names = [s.get("name", "") for s in pod.context().get("sysctls") or ()]
    bad = [name for name in names if pod.minor < _SYSCTLS.get(name, pod.minor + 1)]
    return Found("forbidden sysctls", ", ".join(bad)) if bad else None


def _host_process(pod: Pod) -> Found | None:
    who = setters(pod, lambda context: (context.get("windowsOptions") or {}).get("hostProcess"))
    text = f"{who} must not set securityContext.windowsOptions.hostProcess=true"
    return Found("hostProcess", text) if who else None


BASELINE: tuple[tuple[str, int, Check], ...] = (
    ("appArmorProfile", 0, _app_armor),
    ("capabilities_baseline", 0, _capabilities),
    ("hostNamespaces", 0, _host_namespaces),
    ("hostPathVolumes", 0, _host_paths),
    ("hostPorts", 0, _host_ports),
    ("hostProbesAndHostLifecycle", 34, _host_probes),
    ("privileged", 0, _privileged),
    ("procMount", 0, _proc_mount),
    ("seLinuxOptions", 0, _selinux),
    ("seccompProfile_baseline", 19, seccomp),
    ("sysctls", 0, _sysctls),
    ("windowsHostProcess", 0, _host_process),
)
"""Name, the first minor version with the check, and the check, sorted by name."""
