"""Lists the logins that a pod's environment, Secrets and configuration suggest. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.interface import Engine
from k8slite.lab.journal.secrets.passwords import secret_text
from k8slite.lab.objects.provenance import owner_uids

LOGINS_MAX: Final = 12
PASSWORD: Final = re.compile(r"(?i)(pass(word|wd)?|pwd|auth|^root)([-_]superuser)?$")
USER: Final = re.compile(r"(?i)user(name)?$")
DATABASE: Final = re.compile(r"(?i)(^|[-_])(db|dbname)$|database$")
ADMINISTRATOR: Final = re.compile(r"(?i)root|super|admin")
AUXILIARY: Final = re.compile(r"(?i)repl|standby|monitor|metrics|exporter|backup")
RELEASE_LABELS: Final = (
    "app.kubernetes.io/instance",
    "app.kubernetes.io/part-of",
    *(label for engine in ENGINES.values() for label in engine.cluster_labels),
)
FOR_CLIENTS: Final = re.compile("client|user")
ONE_WORD: Final = re.compile(r"\S{1,256}\n?")


@attrs.frozen
class Tls:
    """TLS, with a client certificate in PEM format if the server wants one."""

    certificate: str = attrs.field(default="", repr=False)
    key: str = attrs.field(default="", repr=False)
    source: str = "no client certificate"


@attrs.frozen
class Login:
    """Empty fields stand for the client's defaults."""

    user: str = ""
    password: str = attrs.field(default="", repr=False)
    database: str = ""
    source: str = attrs.field(default="no password", eq=False)
    """Where the password comes from."""
    tls: Tls | None = None

    @property
    def env(self) -> dict[str, str]:
        fields = {"USER": self.user, "PASSWORD": self.password, "DATABASE": self.database}
        if self.tls:
            fields |= {"TLS": "1", "TLS_CERT": self.tls.certificate, "TLS_KEY": self.tls.key}
        return {f"CLIENT_{name}": value for name, value in fields.items() if value}


class _Entry(NamedTuple):
    name: str
    value: str
    source: str
    """The Secret or ConfigMap, or "" for a literal in the pod."""


def logins_for(pod: Obj, engine: str, objects: Sequence[Obj], given: Login) -> list[Login]:
    """The logins to try, the likeliest first. `objects` are the namespace's Secrets and ConfigMaps.

    The fields of `given` replace those that are found.
    """
    entries = list(dict.fromkeys(_entries(pod, objects)))
    known = ENGINES[engine]
    if given.password:
        found = [given]
    elif isinstance(known, Broker):
        found = [Login(), *_broker_logins(entries, list(_released_with(pod, objects)), known)]
    else:
        found = [Login(), *_logins(entries, known)]
    logins = (
        attrs.evolve(
            login, user=given.user or login.user, database=given.database or login.database
        )
        for login in found
    )
    return list(dict.fromkeys(logins))[:LOGINS_MAX]


def certificates_for(pod: Obj, objects: Sequence[Obj]) -> list[Tls]:
    """The client certificates to try: none, and then those in the Secrets of the pod's release."""
    entries = list(dict.fromkeys([*_entries(pod, objects), *_released_with(pod, objects)]))
    found = [
        Tls(certificate.value, key.value, f"{certificate.name} in {certificate.source}")
        for key in entries
        if "PRIVATE KEY-----" in key.value and not key.name.startswith("ca")
        for certificate in entries
        if certificate.source == key.source and "BEGIN CERTIFICATE" in certificate.value
        if _stem_of(certificate.name) == _stem_of(key.name)
    ]
    found.sort(key=lambda tls: not FOR_CLIENTS.search(tls.source))
    return [Tls(), *found][:LOGINS_MAX]


def _stem_of(file: str) -> str:
    """Return what the names of a certificate and its key share, such as `tls` in `tls.crt`."""
    return re.sub(r"(?i)[-_.]?(crt|cert|key|pem)", "", file)


def _broker_logins(
    entries: Sequence[_Entry], released: Sequence[_Entry], broker: Broker
) -> list[Login]:
    """A broker often has only the hashes of passwords, while its clients have their Secrets."""
    variables = {entry.name: entry.value for entry in (*released, *entries)}
    configured = (
        Login(user, password, source=f"{entry.name} in {entry.source or 'the pod'}")
        for entry in (*entries, *released)
        for user, password in broker.configured_logins(entry.value, variables)
    )
    found = dict.fromkeys([*configured, *_logins([*entries, *released], broker)])
    defaults = [Login(*login, source="its default password") for login in broker.default_logins]
    return [*list(found)[: LOGINS_MAX - len(defaults) - 1], *defaults]


def _released_with(pod: Obj, objects: Sequence[Obj]) -> Iterator[_Entry]:
    """Yield the contents of the Secrets whose labels name the same release as the pod's."""
    own = {(key, value) for key, value in meta.labels(pod).items() if key in RELEASE_LABELS}
    for obj in objects:
        if obj["kind"] == "Secret" and not own.isdisjoint(meta.labels(obj).items()):
            source = f"Secret {meta.name(obj)}"
            yield from (_Entry(key, value, source) for key, value in _data_of(obj).items())


def _logins(entries: Sequence[_Entry], engine: Engine) -> Iterator[Login]:
    passwords = [e for e in entries if PASSWORD.search(e.name) and "\n" not in e.value.strip()]
    for entry in entries:
        words = engine.configured_password.findall(entry.value)
        passwords += [entry._replace(value=word) for word in words]
    passwords.sort(
        key=lambda e: not (ADMINISTRATOR.search(e.name) or engine.superuser.search(e.name))
    )
    passwords.sort(
        key=lambda e: (
            bool(AUXILIARY.search(e.name)) or engine.monitor_title.lower() in e.name.lower()
        )
    )
    # A mounted file may have any name. Such guesses come last, since each costs a failed login.
    secrets = (e for e in entries if e.source.startswith("Secret") and e not in passwords)
    guesses = [e for e in secrets if ONE_WORD.fullmatch(e.value) and not USER.search(e.name)]
    users = [entry for entry in entries if USER.search(entry.name)]
    databases = [entry.value for entry in entries if DATABASE.search(entry.name)]
    database = databases[0] if databases and engine.logs_in_to_database else ""
    default = engine.default_user

    def login(user: str, password: _Entry) -> Login:
        source = f"{password.name} in {password.source or 'the pod'}"
        return Login(user, password.value.rstrip("\n"), database if user else "", source)

    for password in passwords:
        stem = PASSWORD.sub("", password.name)
        yield from (login(u.value, password) for u in users if USER.sub("", u.name) == stem)
        yield login(default, password)
    yield from (login(user.value, password) for password in passwords for user in users)
    yield from (Login(user.value, database=database) for user in users)
    for guess in guesses:
        yield from (login(user, guess) for user in [default, *(user.value for user in users)])


def _entries(pod: Obj, objects: Sequence[Obj]) -> Iterator[_Entry]:
    """Yield the variables and files that a pod reads, and the Secrets of the pod's owner."""
    data = {(obj["kind"], meta.name(obj)): _data_of(obj) for obj in objects}

    def whole(kind: str, name: str | None) -> Iterator[_Entry]:
        items = data.get((kind, name or ""), {}).items()
        return (_Entry(key, value, f"{kind} {name}") for key, value in items)

    spec = pod["spec"]
    for container in (*spec["containers"], *(spec.get("initContainers") or ())):
        words = [*(container.get("command") or ()), *(container.get("args") or ())]
        yield _Entry("the command", " ".join(words), "")
        for variable in container.get("env") or ():
            if variable.get("value"):
                yield _Entry(variable["name"], variable["value"], "")
            for kind, field in (("Secret", "secretKeyRef"), ("ConfigMap", "configMapKeyRef")):
                ref = (variable.get("valueFrom") or {}).get(field) or {}
                found = (e for e in whole(kind, ref.get("name")) if e.name == ref["key"])
                yield from (entry._replace(name=variable["name"]) for entry in found)
        for source in container.get("envFrom") or ():
            yield from whole("Secret", source.get("secretRef", {}).get("name"))
            yield from whole("ConfigMap", source.get("configMapRef", {}).get("name"))
    for volume in spec.get("volumes") or ():
        for source in (volume, *(volume.get("projected", {}).get("sources") or ())):
            secret = source.get("secret", {})
            yield from whole("Secret", secret.get("secretName") or secret.get("name"))
            yield from whole("ConfigMap", source.get("configMap", {}).get("name"))
    for obj in objects:
        if obj["kind"] == "Secret" and not set(owner_uids(obj)).isdisjoint(owner_uids(pod)):
            yield from whole("Secret", meta.name(obj))


def _data_of(obj: Obj) -> Mapping[str, str]:
    data: Mapping[str, str] = obj.get("data") or {}
    decoded = {k: secret_text(v) if obj["kind"] == "Secret" else v for k, v in data.items()}
    return {key: value for key, value in decoded.items() if value and "\0" not in value}
