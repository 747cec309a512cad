"""OpenID Connect: authenticates tokens of other issuers, as an AuthenticationConfiguration says.

`user_of` is pure. An issuer's keys are fetched when they are first needed, from the URL in its
discovery document. They are fetched again for tokens with an unknown key, at most every
REFRESH_SECONDS. Groups may be a distributed claim, which is fetched for each token.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from typing import Any

import attrs
import orjson
import trio

from k8slite.api.cel import EvaluationError, Program
from k8slite.api.meta import Obj
from k8slite.apiserver.auth.configuration import Issuer, Mapping, Rule
from k8slite.apiserver.auth.jose import (
    InvalidToken,
    PublicKey,
    Token,
    read_key_set,
    read_token,
    verifies,
)
from k8slite.apiserver.auth.remote import Remote, RemoteError
from k8slite.apiserver.outbound.backends import Backends
from k8slite.apiserver.user import User

log = logging.getLogger(__name__)

REFRESH_SECONDS = 10.0
FETCH_SECONDS = 10.0
EARLY_SECONDS = 60.0
"""A token is accepted so long before its `nbf`, since the issuer's clock may be ahead."""
GOOGLE = "accounts.google.com"
"""The only issuer that may leave out the scheme of its URL."""


def user_of(issuer: Issuer, claims: Obj, now: float) -> User:
    """Map the claims of a verified token to a user. Raises InvalidToken with the reason."""
    _check_audience_and_time(issuer, claims, now)
    for rule in issuer.claim_rules:
        _check(rule, claims, "claims")
    name = _value(issuer.username, claims)
    if not isinstance(name, str) or not name:
        raise InvalidToken("the username is no text, or empty")
    if issuer.username.claim == "email" and claims.get("email_verified", True) is not True:
        raise InvalidToken("the email is not verified")
    user = User(
        name,
        str((issuer.uid and _value(issuer.uid, claims)) or ""),
        _texts(issuer.groups and _value(issuer.groups, claims), "groups"),
        {
            key: values
            for key, program in issuer.extra
            if (values := _texts(_evaluate(program, claims), key))
        },
    )
    shown = {
        "username": user.name,
        "uid": user.uid,
        "groups": list(user.groups),
        "extra": {key: list(values) for key, values in user.extra.items()},
    }
    for rule in issuer.user_rules:
        _check(rule, shown, "user")
    return user


def _check_audience_and_time(issuer: Issuer, claims: Obj, now: float) -> None:
    audience = claims.get("aud")
    audience = audience if isinstance(audience, list) else [audience]
    if not any(each in audience for each in issuer.audiences):
        raise InvalidToken("expected audience in " + ", ".join(issuer.audiences))
    if not _number(claims, "nbf", 0) - EARLY_SECONDS <= now < _number(claims, "exp", 0):
        raise InvalidToken("token is expired, or not good yet")


def _issuer_url(token: Token) -> str:
    url = str(token.claims.get("iss"))
    return f"https://{url}" if url == GOOGLE else url


def _source_of(claim: str, claims: Obj) -> Obj | None:
    """Return where a claim is to be fetched (OpenID Connect Core, 5.6.2). Raises InvalidToken."""
    if not claim or claim in claims or "_claim_names" not in claims:
        return None
    names = claims["_claim_names"]
    sources = claims.get("_claim_sources")
    if not isinstance(names, dict) or not isinstance(sources, dict):
        raise InvalidToken("_claim_names and _claim_sources must both be objects")
    if claim not in names:
        return None
    source = sources.get(str(names[claim]))
    if not isinstance(source, dict):
        raise InvalidToken(f'_claim_sources lacks the source of the claim "{claim}"')
    return source if source.get("endpoint") else None


def _number(claims: Obj, key: str, default: float) -> float:
    value = claims.get(key, default)
    return float(value) if isinstance(value, int | float) else default


def _check(rule: Rule, value: Obj, variable: str) -> None:
    if rule.expression is None:
        if value.get(rule.claim) != rule.value:
            raise InvalidToken(f'validation rule: the claim "{rule.claim}" is not as required')
    elif _evaluate(rule.expression, value, variable) is not True:
        raise InvalidToken(f"validation expression failed: {rule.message}")


def _evaluate(program: Program, value: Any, variable: str = "claims") -> Any:
    try:
        return program.evaluate({variable: value})
    except EvaluationError as error:
        raise InvalidToken(f"expression {program.source!r}: {error}") from None


def _value(mapping: Mapping, claims: Obj) -> Any:
    if mapping.expression is not None:
        return _evaluate(mapping.expression, claims)
    found = claims.get(mapping.claim)
    if isinstance(found, list):
        return [mapping.prefix + each if isinstance(each, str) else each for each in found]
    return mapping.prefix + found if isinstance(found, str) else found


def _texts(value: Any, what: str) -> tuple[str, ...]:
    if value is None or value == "":
        return ()
    values = [value] if isinstance(value, str) else value
    if not isinstance(values, list | tuple) or not all(isinstance(each, str) for each in values):
        raise InvalidToken(f"{what}: must be text or a list of texts")
    return tuple(each for each in values if each)


class OpenIdConnect:
    """Authenticates the tokens of these issuers."""

    def __init__(self, issuers: tuple[Issuer, ...], backends: Backends) -> None:
        self._issuers = {issuer.url: issuer for issuer in issuers}
        self._backends = backends
        self._keys: dict[str, list[tuple[str, PublicKey]]] = {}
        self._fetched_at: dict[str, float] = {}
        self._fetching: dict[str, trio.Lock] = defaultdict(trio.Lock)

    async def user_of(self, text: str, now: float) -> User | None:
        """Return the token's user, or None if it is invalid or of another issuer."""
        try:
            token = read_token(text)
            issuer = self._issuers.get(_issuer_url(token))
            if issuer is None:
                return None
            claims = await self._verified(issuer, token, now)
            name = issuer.groups.claim if issuer.groups else ""
            if source := _source_of(name, claims):
                claims = {**claims, name: await self._distributed(issuer, name, source, now)}
            return user_of(issuer, claims, now)
        except InvalidToken as error:
            log.info("refused a token: %s", error)
            return None

    async def _verified(self, issuer: Issuer, token: Token, now: float) -> Obj:
        if not await self._is_signed(issuer, token):
            raise InvalidToken("no key of the issuer has signed it")
        _check_audience_and_time(issuer, token.claims, now)
        return token.claims

    async def _distributed(self, issuer: Issuer, name: str, source: Obj, now: float) -> Any:
        """Return the value of a claim, from a token that the source or any other issuer
        has signed.
        """
        url = str(source["endpoint"])
        secret = str(source.get("access_token") or "")
        try:
            with trio.fail_after(FETCH_SECONDS):
                answer = await Remote(self._backends, url, issuer.ca, secret).send("GET", None)
            token = read_token(answer.decode().strip())
        except (RemoteError, ValueError, trio.TooSlowError) as error:
            raise InvalidToken(f'the claim "{name}" cannot be fetched: {error!r}') from None
        url = _issuer_url(token)
        discovery = f"{url.rstrip('/')}/.well-known/openid-configuration"
        signer = self._issuers.get(url) or attrs.evolve(issuer, url=url, discovery_url=discovery)
        claims = await self._verified(attrs.evolve(signer, audiences=issuer.audiences), token, now)
        if name not in claims:
            raise InvalidToken(f'the source of the claim "{name}" does not have it')
        return claims[name]

    async def _is_signed(self, issuer: Issuer, token: Token) -> bool:
        if self._by_known_key(issuer, token):
            return True
        async with self._fetching[issuer.url]:  # requests that arrive meanwhile need the keys, too
            await self._refresh(issuer)
        return self._by_known_key(issuer, token)

    async def _refresh(self, issuer: Issuer) -> None:
        fetched = self._fetched_at.get(issuer.url, -REFRESH_SECONDS)
        if trio.current_time() - fetched < REFRESH_SECONDS:
            return
        try:
            with trio.fail_after(FETCH_SECONDS):
                self._keys[issuer.url] = await self._fetch(issuer)
        except (RemoteError, ValueError, trio.TooSlowError) as error:
            log.warning("cannot get the keys of issuer=%s: %s", issuer.url, error or "timed out")
        self._fetched_at[issuer.url] = trio.current_time()

    def _by_known_key(self, issuer: Issuer, token: Token) -> bool:
        keys = self._keys.get(issuer.url, ())
        return any(verifies(key, token) for name, key in keys if token.key_id in ("", name))

    async def _fetch(self, issuer: Issuer) -> list[tuple[str, PublicKey]]:
        """Fetch the issuer's keys. Raises RemoteError or ValueError."""
        document = await self._get(issuer, issuer.discovery_url)
        if not isinstance(document, dict) or document.get("issuer") != issuer.url:
            raise ValueError("its discovery document is of another issuer")
        return read_key_set(await self._get(issuer, str(document.get("jwks_uri", ""))))

    async def _get(self, issuer: Issuer, url: str) -> Any:
        answer = await Remote(self._backends, url, issuer.ca).send("GET", None)
        return orjson.loads(answer)
