"""Validates APIServices, and the client configurations of webhooks."""

from __future__ import annotations

import base64
import re
from typing import Any
from urllib.parse import urlsplit

from k8slite.api.meta import Obj
from k8slite.api.status import FieldError, invalid_value, required
from k8slite.api.validation.common import Errors, check_all, with_repeats
from k8slite.api.values import names

_BAD_PORT = "port is not valid: must be between 1 and 65535, inclusive"


def client_config(config: Obj, path: str, errors: Errors) -> None:
    url = config.get("url")
    service = config.get("service")
    if (url is None) is (service is None):
        errors.append(required(path, "exactly one of url or service is required"))
        return
    if service is None:
        _webhook_url(str(url), f"{path}.url", errors)
        return
    for field, missing in (("name", "namespace"), ("namespace", "name")):
        if not service.get(missing):  # the original confuses the two names
            errors.append(required(f"{path}.service.{field}"))
    port = service.get("port", 443)
    if not 1 <= port <= 65535:
        errors.append(invalid_value(f"{path}.service.port", port, _BAD_PORT))
    _service_path(service.get("path") or "/", f"{path}.service.path", errors)


_PEM_BLOCK = re.compile(rb"-----BEGIN ([^-]+)-----.*?-----END \1-----", re.DOTALL)


def bundle_problem(config: Obj | None) -> str:
    """Return why a webhook's CA bundle is invalid, or "" if it is valid or missing."""
    from cryptography import x509

    bundle = base64.b64decode((config or {}).get("caBundle") or "")
    if not bundle:
        return ""
    blocks = list(_PEM_BLOCK.finditer(bundle))
    problem = "no valid certificate authority data seen"
    if not blocks:
        problem = "unable to parse bytes as PEM block"
    for block in blocks:
        if block[1] == b"CERTIFICATE":
            try:
                x509.load_pem_x509_certificate(block[0])
            except ValueError:
                problem = "failed to parse certificate: x509: malformed certificate"
            else:
                return ""
    return f"unable to load root certificates: {problem}"


def _service_path(where: str, path: str, errors: Errors) -> None:
    if where == "/":
        return
    if not where.startswith("/"):
        errors.append(invalid_value(path, where, "must start with a '/'"))
    steps = [""] if where == "//" else where[1:].removesuffix("/").split("/")
    for i, step in enumerate(steps):
        problems = [f"segment[{i}]: {problem}" for problem in names.check_dns_subdomain(step)]
        check_all(problems if step else [f"segment[{i}] may not be empty"], path, where, errors)


def _webhook_url(url: str, path: str, errors: Errors) -> None:
    form = "desired format: https://host[/path]"
    parts = urlsplit(url)
    if parts.scheme != "https":
        detail = f"'https' is the only allowed URL scheme; {form}"
        errors.append(invalid_value(path, parts.scheme, detail))
    if not parts.netloc:
        errors.append(invalid_value(path, parts.netloc, f"host must be specified; {form}"))
    for value, text in (
        (parts.username, "user information is not permitted in the URL"),
        (parts.fragment, "fragments are not permitted in the URL"),
        (parts.query, "query parameters are not permitted in the URL"),
    ):
        if value:
            errors.append(invalid_value(path, value, text))


def review_versions(versions: list[str], missing: str, path: str, errors: Errors) -> None:
    """Validate the accepted review versions. `missing` is the error if there are none."""
    if not versions:
        errors.append(required(path, missing))
        return
    for i, version, again in with_repeats(versions):
        if again:
            errors.append(invalid_value(f"{path}[{i}]", version, "duplicate version"))
        else:
            check_all(names.check_dns_1035_label(version), f"{path}[{i}]", version, errors)
    if not {"v1", "v1beta1"} & set(versions):
        detail = "must include at least one of v1, v1beta1"
        errors.append(invalid_value(path, versions, detail))


def validate_api_service(o: Obj) -> list[FieldError]:
    errors: Errors = []
    spec = o.get("spec") or {}
    version = spec.get("version", "")
    group = spec.get("group", "")
    wanted: Any = f"{version}.{group}"
    if o["metadata"].get("name") != wanted:
        detail = f'must be `spec.version+"."+spec.group`: "{wanted}"'
        errors.append(invalid_value("metadata.name", o["metadata"].get("name", ""), detail))
    if group:
        check_all(names.check_dns_subdomain(group), "spec.group", group, errors)
    elif version != "v1":
        detail = "only v1 may have an empty group and it better be legacy kube"
        errors.append(required("spec.group", detail))
    check_all(names.check_dns_1035_label(version), "spec.version", version, errors)
    low, high = spec.get("groupPriorityMinimum", 0), spec.get("versionPriority", 0)
    if not 0 < low <= 20000:
        detail = "must be positive and less than 20000"
        errors.append(invalid_value("spec.groupPriorityMinimum", low, detail))
    if not 0 < high <= 1000:
        detail = "must be positive and less than 1000"
        errors.append(invalid_value("spec.versionPriority", high, detail))
    bundle = spec.get("caBundle") or ""
    trusting = spec.get("insecureSkipTLSVerify", False)
    service = spec.get("service")
    at = "spec.insecureSkipTLSVerify"
    if service is None:
        if bundle:
            size = len(bundle) * 3 // 4 - bundle.count("=")
            detail = "local APIServices may not have a caBundle"
            errors.append(invalid_value("spec.caBundle", f"{size} bytes", detail))
        if trusting:
            detail = "local APIServices may not have insecureSkipTLSVerify"
            errors.append(invalid_value(at, trusting, detail))
        return errors
    for field in ("namespace", "name"):
        if not service.get(field):
            errors.append(required(f"spec.service.{field}"))
    port = service.get("port", 443)
    if not 1 <= port <= 65535:
        errors.append(invalid_value("spec.service.port", port, _BAD_PORT))
    if trusting and bundle:
        errors.append(invalid_value(at, trusting, "may not be true if caBundle is present"))
    return errors
