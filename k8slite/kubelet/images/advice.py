"""The remedies that image pull errors suggest. `host` is always `NAME[:PORT]`, as in a URL."""

from __future__ import annotations

import ssl
from typing import Final

from k8slite.kubelet.images.mirrors import FILE, directory_of

NOT_ABOUT_THE_CA: Final = (9, 10, 62, 64)
"""OpenSSL's codes for: not yet valid, expired, wrong host name, and wrong IP address."""


def for_untrusted(host: str, error: ssl.SSLCertVerificationError) -> str:
    directory = directory_of(host)
    if error.verify_code in NOT_ABOUT_THE_CA:
        return f"reissue it, or put `skip_verify = true` at the top of {directory / FILE}"
    return f"save the certificate of its CA as {directory}/ca.crt"


def for_client_certificate(host: str) -> str:
    return f"save a client certificate as {directory_of(host)}/client.cert, with client.key"


def for_plain_http(host: str, *, is_configured: bool) -> str:
    if is_configured:
        return f"for plain HTTP, write its address as http://{host} in {FILE} or --registry-mirrors"
    file = directory_of(host) / FILE
    return f'for plain HTTP, put `server = "http://{host}"` at the top of {file}'


def for_denied(host: str) -> str:
    name = "docker.io" if host == "registry-1.docker.io" else host
    return f"give the pod an imagePullSecret for {name}, or run `docker login {name}`"


def for_unpublished(port: int | str) -> str:
    return f"if the registry runs in the cluster, pass `--publish {port}:{port}` to `k8slite up`"
