"""Reads AuthenticationConfiguration and AuthorizationConfiguration. Pure.

The files are those of kube-apiserver (`apiserver.config.k8s.io`). All errors are ValueErrors that
name the field. Expressions are compiled here, so a server with an invalid one does not start.
"""

from __future__ import annotations

from typing import Any

from attrs import frozen

from k8slite.api.cel import CompileError, Program, compile_expression
from k8slite.api.encoding import yaml_codec
from k8slite.api.meta import Obj
from k8slite.api.values.duration import parse_duration

GROUP = "apiserver.config.k8s.io/"


@frozen
class Anonymous:
    """Anonymous access: for all paths (None), or only for these."""

    enabled: bool = True
    paths: frozenset[str] | None = None

    def allows(self, path: str) -> bool:
        return self.enabled and (self.paths is None or path in self.paths)


@frozen
class Mapping:
    """The source of a user attribute: a claim with a prefix, or an expression."""

    claim: str = ""
    prefix: str = ""
    expression: Program | None = None


@frozen
class Rule:
    """A validation rule: `claim` must have `value`, or an expression must be true."""

    claim: str = ""
    value: str = ""
    expression: Program | None = None
    message: str = ""


@frozen
class Issuer:
    """A trusted issuer, and how its claims map to users."""

    url: str
    discovery_url: str
    ca: str
    audiences: tuple[str, ...]
    username: Mapping
    groups: Mapping | None
    uid: Mapping | None
    extra: tuple[tuple[str, Program], ...]
    claim_rules: tuple[Rule, ...]
    user_rules: tuple[Rule, ...]


@frozen
class Authentication:
    issuers: tuple[Issuer, ...] = ()
    anonymous: Anonymous | None = None


@frozen
class Authorizer:
    """One authorizer of the chain. The other fields are for webhooks."""

    type: str
    name: str = ""
    kubeconfig: str = ""
    timeout_seconds: float = 30.0
    allowed_seconds: float = 300.0
    denied_seconds: float = 30.0
    fails_closed: bool = False
    """Whether requests are denied if the webhook fails."""
    conditions: tuple[Program, ...] = ()
    """Match conditions: the webhook is skipped unless all are true."""


def read_document(text: str, kind: str) -> Obj:
    """Parse a configuration of this kind. Raises ValueError."""
    document = yaml_codec.load(text)
    if not isinstance(document, dict):
        raise ValueError(f"not a {kind}")
    version = str(document.get("apiVersion", ""))
    if document.get("kind") != kind or not version.startswith(GROUP):
        found = f"{version}, Kind={document.get('kind')}"
        raise ValueError(f"must be {GROUP}v1, Kind={kind}, not {found}")
    return document


def read_authentication(text: str) -> Authentication:
    document = read_document(text, "AuthenticationConfiguration")
    issuers = tuple(
        _issuer(each, f"jwt[{i}]") for i, each in enumerate(_list(document, "jwt", "jwt"))
    )
    urls = [each.url for each in issuers]
    for i, url in enumerate(urls):
        if url in urls[:i]:
            raise ValueError(f'jwt[{i}].issuer.url: Duplicate value: "{url}"')
    given = document.get("anonymous")
    if given is None:
        return Authentication(issuers)
    conditions = given.get("conditions")
    if conditions and not given.get("enabled"):
        raise ValueError("anonymous.conditions: must not be given where enabled is false")
    paths = None if conditions is None else frozenset(c.get("path", "") for c in conditions)
    return Authentication(issuers, Anonymous(bool(given.get("enabled")), paths))


def _issuer(given: Obj, at: str) -> Issuer:
    issuer = given.get("issuer") or {}
    url = issuer.get("url", "")
    audiences = tuple(_list(issuer, "audiences", f"{at}.issuer"))
    if not str(url).startswith("https://"):
        raise ValueError(f'{at}.issuer.url: Invalid value: "{url}": URL scheme must be https')
    discovery = issuer.get("discoveryURL") or f"{url.rstrip('/')}/.well-known/openid-configuration"
    if not audiences or not all(audiences):
        raise ValueError(f"{at}.issuer.audiences: Required value: at least one is needed")
    if len(audiences) > 1 and issuer.get("audienceMatchPolicy") != "MatchAny":
        raise ValueError(f"{at}.issuer.audienceMatchPolicy: must be MatchAny for several audiences")
    mappings = given.get("claimMappings") or {}
    username = _mapping(mappings.get("username"), f"{at}.claimMappings.username", prefixed=True)
    if username is None:
        raise ValueError(f"{at}.claimMappings.username: claim or expression is required")
    return Issuer(
        url,
        discovery,
        issuer.get("certificateAuthority", ""),
        audiences,
        username,
        _mapping(mappings.get("groups"), f"{at}.claimMappings.groups", prefixed=True),
        _mapping(mappings.get("uid"), f"{at}.claimMappings.uid", prefixed=False),
        tuple(
            _extra(each, f"{at}.claimMappings.extra[{i}]")
            for i, each in enumerate(_list(mappings, "extra", f"{at}.claimMappings"))
        ),
        _rules(given, "claimValidationRules", "claims", at),
        _rules(given, "userValidationRules", "user", at),
    )


def _mapping(given: Any, at: str, *, prefixed: bool) -> Mapping | None:
    if not given:
        return None
    claim = given.get("claim")
    expression = given.get("expression")
    prefix = given.get("prefix")
    if bool(claim) == bool(expression):
        if not claim:
            return None
        raise ValueError(f"{at}: claim and expression can't both be set")
    if expression:
        if prefix is not None:
            raise ValueError(f"{at}.prefix: must not be set when expression is")
        return Mapping(expression=_compile(expression, "claims", f"{at}.expression"))
    if prefixed and prefix is None:
        raise ValueError(f"{at}.prefix: Required value: prefix is required when claim is set")
    return Mapping(claim, prefix or "")


def _extra(given: Obj, at: str) -> tuple[str, Program]:
    key = given.get("key", "")
    if "/" not in key or key != key.lower():
        raise ValueError(
            f'{at}.key: Invalid value: "{key}": must be a domain-prefixed path in lower case'
        )
    return key, _compile(given.get("valueExpression", ""), "claims", f"{at}.valueExpression")


def _rules(given: Obj, name: str, variable: str, at: str) -> tuple[Rule, ...]:
    rules = []
    for i, rule in enumerate(_list(given, name, at)):
        expression = rule.get("expression")
        if expression:
            where = f"{at}.{name}[{i}].expression"
            program = _compile(expression, variable, where, "bool")
            rules.append(Rule(expression=program, message=rule.get("message", "")))
        elif rule.get("claim") and variable == "claims":
            rules.append(Rule(rule["claim"], rule.get("requiredValue", "")))
        else:
            raise ValueError(f"{at}.{name}[{i}]: claim or expression is required")
    return tuple(rules)


def read_authorization(text: str) -> tuple[Authorizer, ...]:
    document = read_document(text, "AuthorizationConfiguration")
    given = _list(document, "authorizers", "authorizers")
    if not given:
        raise ValueError("authorizers: Required value: at least one authorization mode is needed")
    return tuple(_authorizer(each, f"authorizers[{i}]") for i, each in enumerate(given))


def _authorizer(given: Obj, at: str) -> Authorizer:
    type_ = given.get("type", "")
    name = given.get("name", "")
    if type_ in ("Node", "RBAC", "AlwaysAllow", "AlwaysDeny"):
        return Authorizer(type_, name)
    if type_ != "Webhook":
        raise ValueError(
            f'{at}.type: Unsupported value: "{type_}": supported values: '
            '"AlwaysAllow", "AlwaysDeny", "Node", "RBAC", "Webhook"'
        )
    hook = given.get("webhook") or {}
    connection = hook.get("connectionInfo") or {}
    if connection.get("type") != "KubeConfigFile" or not connection.get("kubeConfigFile"):
        raise ValueError(f"{at}.webhook.connectionInfo: must be a KubeConfigFile with its path")
    policy = hook.get("failurePolicy", "")
    if policy not in ("NoOpinion", "Deny"):
        raise ValueError(
            f'{at}.webhook.failurePolicy: Unsupported value: "{policy}": '
            'supported values: "Deny", "NoOpinion"'
        )
    return Authorizer(
        type_,
        name,
        connection["kubeConfigFile"],
        duration(hook.get("timeout", "30s"), f"{at}.webhook.timeout"),
        duration(hook.get("authorizedTTL", "5m"), f"{at}.webhook.authorizedTTL"),
        duration(hook.get("unauthorizedTTL", "30s"), f"{at}.webhook.unauthorizedTTL"),
        policy == "Deny",
        tuple(
            _compile(
                each.get("expression", ""),
                "request",
                f"{at}.webhook.matchConditions[{i}].expression",
                "bool",
            )
            for i, each in enumerate(_list(hook, "matchConditions", at))
        ),
    )


def _compile(source: str, variable: str, at: str, result: str = "any") -> Program:
    if not source:
        raise ValueError(f"{at}: Required value")
    try:
        return compile_expression(source, (variable,), result)
    except CompileError as error:
        raise ValueError(f'{at}: Invalid value: "{source}": {error}') from None


def _list(given: Obj, key: str, at: str) -> list[Any]:
    found = given.get(key) or []
    if not isinstance(found, list):
        raise ValueError(f"{at}.{key}: must be a list")
    return found


def duration(text: Any, at: str) -> float:
    """Parse a Go duration ("5m", "1h30m0s", "0") into seconds. Raises ValueError."""
    try:
        seconds = parse_duration(str(text))
    except ValueError:
        seconds = -1.0
    if seconds < 0:
        raise ValueError(f'{at}: Invalid value: "{text}": not a duration')
    return seconds
