"""NATS with JetStream, whose streams are replicated by Raft. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final

from k8slite.lab.engines.broker import Broker
from k8slite.lab.engines.interface import SYNC_PRICE, WRITEBACK_SECONDS, Advice, Ask, Settings

SYNC: Final = "sync_interval"
REPLICAS: Final = "num_replicas"
REPLICAS_MAX: Final = 5
QUORUM_SECONDS: Final = 20.0
"""Every 10 seconds, a leader checks that it has heard from a majority in the last 10."""
BLOCK: Final = re.compile(r"\{[^{}]*\}")
NESTED: Final = re.compile(r"""["']?permissions["']?\s*[:=]?\s*\{(?:[^{}]|\{[^{}]*\})*\}""")
FIELD: Final = re.compile(
    r"""\b(user|pass|token)(?:name|word)?["']?(?:\s*[:=]\s*|[ \t]+)"""
    r"""(?:"([^"]*)"|'([^']*)'|([^\s,;}]+))"""
)
FLAG: Final = re.compile(r"(?<!\S)--?(user|pass|auth)[= ](\S+)")
VARIABLE: Final = re.compile(r"\$\(?(\w+)\)?")
HASH: Final = re.compile(r"\$2[abxy]\$")
CREDENTIALS: Final = re.compile(r"(?s).*BEGIN NATS USER JWT.*|SU[A-Z2-7]{56}\n?")
JETSTREAM: Final = re.compile(r"""(?m)^([^#\n]*?\bjetstream["']?\s*[:=]?\s*\{)""")
SYNC_FIELD: Final = re.compile(r"""(?m)^([^#\n]*?\bsync(?:_interval)?["']?[\s:=]+)[^\s,}]+""")


class NATS(Broker):
    name = "nats"
    title = "NATS"
    programs = r"(?<![a-z])nats(?![a-z])"

    library = "nats"
    package = "nats-py"
    variables = ("CLIENT_REPLICAS", "CLIENT_STORAGE", "CLIENT_MONITOR_PORT")

    port = 4222
    peer_ports = (6222, 7222, 7422)
    refusal = "is a NATS server without JetStream, which stores no message: enable `jetstream`"
    data_files = re.compile(r"/jetstream/.*\.(blk|idx)$")
    config_file = re.compile(r".*\.conf")
    sync_promise = f"{SYNC}: always"
    separator = ": "
    prices = MappingProxyType({SYNC: SYNC_PRICE})

    discarded = re.compile(
        r"checksums do not match|Missing stream metafile|Error unmarshalling stream metafile"
        r"|Resetting WAL state|Detected orphaned stream"
    )
    promoted = re.compile(r"JetStream cluster new stream leader")
    client_noise = re.compile(r"cid:\d+ - (authentication error|TLS handshake error|Client parser)")

    def speaks(self, ask: Ask) -> bool:
        return b'"jetstream":true' in _greeting(ask)

    def refuses(self, ask: Ask) -> bool:
        return bool(_greeting(ask))

    def starts_tls(self, ask: Ask) -> bool:
        return b'"tls_required":true' in _greeting(ask)

    def configured_logins(
        self, text: str, variables: Mapping[str, str]
    ) -> Iterable[tuple[str, str]]:
        if CREDENTIALS.fullmatch(text):
            yield "", text if "JWT" in text else text.strip()
            return
        blocks = [
            {name: "".join(spellings) for name, *spellings in FIELD.findall(block)}
            for block in BLOCK.findall(NESTED.sub("", text))
        ]
        for fields in (*blocks, dict(FLAG.findall(text))):
            values = {name: _expanded(value, variables) for name, value in fields.items()}
            secret = values.get("pass") or values.get("token") or values.get("auth", "")
            plain = (v for name, v in variables.items() if re.search("(?i)pass|token", name))
            for password in plain if HASH.match(secret) else [secret]:
                if password and not HASH.match(password):
                    yield values.get("user", ""), password.rstrip("\n")

    def assumed(self, members: int) -> Mapping[str, str]:
        return {**super().assumed(min(members, REPLICAS_MAX)), "CLIENT_STORAGE": "file"}

    def detection_seconds(self, settings: Settings) -> float:
        return QUORUM_SECONDS

    def syncing(self, settings: Settings) -> Mapping[str, Sequence[str]]:
        return {SYNC: ["always"]}

    def unsynced_seconds(self, settings: Settings) -> float:
        interval = re.fullmatch(r"([\d.]+)s", settings.get(SYNC, ""))
        return min(float(interval[1]), WRITEBACK_SECONDS) if interval else WRITEBACK_SECONDS

    def replication_promise(self, settings: Settings) -> str:
        return "" if settings.get(REPLICAS) == "1" else "a replicated stream"

    def why_not_persistent(self, settings: Settings) -> str:
        return "file storage" if settings.get("storage") == "memory" else ""

    def advice(self, cause: str, settings: Settings, logged: str = "") -> Advice | None:
        if cause == "noPersistence":
            return Advice("create streams with `storage: file`", client={"CLIENT_STORAGE": "file"})
        if cause == "unsyncedWrites":
            remark = (
                "it belongs in the `jetstream` block, or in the chart's `config.jetstream.merge`"
            )
            return Advice(settings={SYNC: "always"}, remark=remark)
        if settings.get(REPLICAS) in ("1", "2") and cause in ("noFailover", "emptyPrimary"):
            return Advice(f"create streams with `{REPLICAS}: 3`", client={"CLIENT_REPLICAS": "3"})
        return None

    def configured(self, text: str, settings: Settings) -> str:
        if set(settings) != {SYNC} or len(JETSTREAM.findall(text)) != 1:
            return ""
        if SYNC_FIELD.search(text):
            return SYNC_FIELD.sub(rf'\1"{settings[SYNC]}"', text)
        return JETSTREAM.sub(rf'\1 "{SYNC}": "{settings[SYNC]}",', text)


def _greeting(ask: Ask) -> bytes:
    """What a server sends to a new client. Its ports for other servers name no `client_id`."""
    greeting = ask(b"")
    return greeting if greeting.startswith(b"INFO {") and b'"client_id"' in greeting else b""


def _expanded(value: str, variables: Mapping[str, str]) -> str:
    found = VARIABLE.fullmatch(value)
    return variables.get(found[1], value) if found else value
