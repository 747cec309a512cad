"""Parses the command-line flags of a standalone API server into its configuration."""

from __future__ import annotations

import argparse
import ssl
from pathlib import Path

from k8slite.apiserver.admission_plugins import names_in
from k8slite.apiserver.auth.token_file import read_token_file
from k8slite.apiserver.config import (
    REQUEST_SECONDS,
    ApiserverConfig,
    EtcdConfig,
    Rotation,
    StoreConfig,
)
from k8slite.apiserver.features import enabled_by
from raftkv.base.duration import flag_seconds
from raftkv.base.host import parse_address
from raftkv.base.tls import verifying_context


def add_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags. All but --listen, --store and --http2 have kube-apiserver's names."""
    add = parser.add_argument
    add("--listen", default="127.0.0.1:0", metavar="HOST:PORT", help="default: %(default)s")
    add("--store", default="", metavar="HOST:PORT,...", help="raftkv members (default: in memory)")
    add("--http2", action="store_true", help="serve HTTP/2 as well as HTTP/1.1")
    add("--etcd-servers", default="", metavar="URL,...", help="use etcd instead of raftkv")
    add("--etcd-cafile", default="", metavar="FILE", help="CA of etcd's certificates")
    add("--etcd-certfile", default="", metavar="FILE", help="client certificate for etcd")
    add("--etcd-keyfile", default="", metavar="FILE", help="key of that certificate")
    add("--etcd-prefix", default="/registry", metavar="PREFIX", help="default: %(default)s")
    add(
        "--etcd-compaction-interval",
        default="5m",
        metavar="TIME",
        help="compact the store's history of this age; 0: never (default: %(default)s)",
    )
    add(
        "--shutdown-delay-duration",
        default="0s",
        metavar="TIME",
        help="how long to continue serving after /readyz has begun to fail (default: %(default)s)",
    )
    add("--tls-cert-file", metavar="FILE", help="serve TLS with this certificate (PEM)")
    add("--tls-private-key-file", metavar="FILE", help="key of that certificate")
    add("--client-ca-file", metavar="FILE", help="CA of client certificates")
    add("--token-auth-file", metavar="FILE", help="bearer tokens: lines of token,user,uid,group")
    add("--service-account-signing-key-file", metavar="FILE", help="private key for tokens (PEM)")
    add("--authentication-config", default="", metavar="FILE", help="AuthenticationConfiguration")
    add(
        "--authentication-token-webhook-config-file",
        default="",
        metavar="FILE",
        help="kubeconfig of a webhook that checks tokens",
    )
    add("--authorization-config", default="", metavar="FILE", help="AuthorizationConfiguration")
    add(
        "--admission-control-config-file", default="", metavar="FILE", help="AdmissionConfiguration"
    )
    add("--feature-gates", default="", metavar="LIST", help="NAME=true,...")
    add("--enable-admission-plugins", default="", metavar="LIST", help="besides the default ones")
    add("--disable-admission-plugins", default="", metavar="LIST", help="default ones to disable")
    add("--encryption-provider-config", default="", metavar="FILE", help="EncryptionConfiguration")
    add("--audit-policy-file", default="", metavar="FILE", help="an audit Policy")
    add("--audit-log-path", default="-", metavar="FILE", help="default: standard output")
    add("--audit-log-maxage", type=int, default=0, metavar="DAYS", help="time to keep old files")
    add("--audit-log-maxbackup", type=int, default=0, metavar="N", help="number of old files")
    add("--audit-log-maxsize", type=int, default=0, metavar="MB", help="file size (default: 100)")


def read_flags(arguments: argparse.Namespace) -> ApiserverConfig:
    """Return the configuration for the parsed flags. Raises OSError or ValueError."""
    key = arguments.service_account_signing_key_file
    return ApiserverConfig(
        listen=(parse_address(arguments.listen),),
        store=_store(arguments),
        tls=_tls(arguments),
        http2=arguments.http2,
        tokens=read_token_file(arguments.token_auth_file) if arguments.token_auth_file else (),
        service_account_private_key=Path(key).read_bytes() if key else b"",
        authentication_config=arguments.authentication_config,
        token_webhook=arguments.authentication_token_webhook_config_file,
        authorization_config=arguments.authorization_config,
        admission_config=arguments.admission_control_config_file,
        features=enabled_by(arguments.feature_gates),
        enabled_plugins=names_in(arguments.enable_admission_plugins),
        disabled_plugins=names_in(arguments.disable_admission_plugins),
        encryption_config=arguments.encryption_provider_config,
        compact_seconds=flag_seconds(
            arguments.etcd_compaction_interval, "--etcd-compaction-interval"
        ),
        shutdown_delay_seconds=flag_seconds(
            arguments.shutdown_delay_duration, "--shutdown-delay-duration"
        ),
        drain_seconds=REQUEST_SECONDS,
        audit_policy=arguments.audit_policy_file,
        audit_log=arguments.audit_log_path,
        audit_rotation=Rotation(
            arguments.audit_log_maxage,
            arguments.audit_log_maxbackup,
            arguments.audit_log_maxsize,
        ),
    )


def _tls(arguments: argparse.Namespace) -> ssl.SSLContext | None:
    if not arguments.tls_cert_file:
        return None
    context = verifying_context(ssl.Purpose.CLIENT_AUTH, cafile=arguments.client_ca_file)
    context.load_cert_chain(arguments.tls_cert_file, arguments.tls_private_key_file)
    context.verify_mode = ssl.CERT_OPTIONAL if arguments.client_ca_file else ssl.CERT_NONE
    return context


def _store(arguments: argparse.Namespace) -> StoreConfig | EtcdConfig:
    """Build the store configuration from the flags. Raises ValueError or OSError."""
    if not arguments.etcd_servers:
        return StoreConfig(
            tuple(parse_address(text) for text in arguments.store.split(",") if text)
        )
    from k8slite.apiserver.store.etcd.servers import read_servers

    files = arguments.etcd_cafile, arguments.etcd_certfile, arguments.etcd_keyfile
    return read_servers(arguments.etcd_servers, *files, arguments.etcd_prefix)
