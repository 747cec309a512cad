"""A credential identifies its user only while all its conditions hold, even if it is cached."""

import base64
import json
import ssl
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio
from attrs import evolve
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from k8slite.api.kinds import NODES, PODS, SECRETS, SERVICE_ACCOUNTS
from k8slite.api.meta import format_time
from k8slite.api.status import ApiError
from k8slite.apiserver import StaticToken
from k8slite.apiserver.auth import bootstrap_tokens, oidc
from k8slite.apiserver.auth.accounts import INVALID_SINCE, ServiceAccountTokens
from k8slite.apiserver.auth.authenticate import Authenticator, Authenticators
from k8slite.apiserver.auth.configuration import Anonymous, Issuer, Mapping, Rule
from k8slite.apiserver.auth.front_proxy import FrontProxy
from k8slite.apiserver.auth.jose import InvalidToken, read_key_set, read_token, verifies
from k8slite.apiserver.auth.jwt import LEGACY_ISSUER, Signer, Verifier
from k8slite.apiserver.auth.webhooks import TOKEN_SECONDS, TokenWebhook
from k8slite.apiserver.user import User
from raftkv.bench.hosts.certificates import issue
from tests.k8slite.apiserver.support import signing_key
from tests.safety.cache import Cache

NOW = 1000
BOUND = {"serviceaccount": SERVICE_ACCOUNTS, "pod": PODS, "secret": SECRETS, "node": NODES}


def encoded(data):
    return {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}


def account_token(bound="pod", **claims):
    cache, signer = Cache(), Signer(signing_key())
    objects = {w: cache.put(kind, "n" if kind.namespaced else "", "x") for w, kind in BOUND.items()}
    private = {word: {"name": "x", "uid": "u2"} for word in ("serviceaccount", bound)}
    usual = {
        "iss": "us",
        "aud": ["us"],
        "exp": 2000,
        "kubernetes.io": {"namespace": "n", **private},
    }
    token = signer.sign(usual | claims)
    objects["secret"]["data"] = encoded({"token": token})
    tokens = ServiceAccountTokens(cache, Verifier((signer.public_key(),)), "us")
    return objects, lambda now=NOW, audiences=(): tokens.user_of(token, now, audiences)


@pytest.mark.parametrize("bound", BOUND)
@pytest.mark.parametrize(
    "change", [{"uid": "u1"}, {"uid": "u3"}, {"deletionTimestamp": format_time(NOW - 61)}]
)
def test_a_token_ends_when_its_object_is_deleted_or_recreated(bound, change):
    objects, user = account_token(bound)
    objects[bound]["metadata"]["deletionTimestamp"] = format_time(NOW - 60)
    assert user().groups == ("system:serviceaccounts", "system:serviceaccounts:n")
    objects[bound]["metadata"] |= change
    assert user() is None


def test_a_cached_token_is_still_checked_for_expiry_and_audience():
    _, user = account_token()
    assert user(1999)
    assert [user(audiences=("vault",)), user(2000), user(2001)] == [None] * 3


@pytest.mark.parametrize(
    "claims", [{"iss": "a"}, {"iss": "z"}, {"aud": ["vault"]}, {"aud": []}, {"nbf": NOW + 1}]
)
def test_a_token_for_another_server_or_a_later_time_is_invalid(claims):
    assert account_token(**claims)[1]() is None


@pytest.mark.parametrize(
    ("word", "change"),
    [
        ("serviceaccount", {"metadata": {"uid": "u3"}}),
        ("secret", {"metadata": {"deletionTimestamp": format_time(NOW)}}),
        ("secret", {"metadata": {"labels": {INVALID_SINCE: "2020-01-01"}}}),
        ("secret", {"data": encoded({"token": "other"})}),
        ("secret", {"data": {}}),
        ("secret", {"data": {"token": "a"}}),
    ],
)
def test_a_legacy_token_needs_its_account_and_its_secret(word, change):
    names = {"namespace": "n", "secret.name": "x"}
    names |= {"service-account.name": "x", "service-account.uid": "u2"}
    claims = {f"kubernetes.io/serviceaccount/{key}": value for key, value in names.items()}
    objects, user = account_token(iss=LEGACY_ISSUER, **claims)
    assert (bool(user()), user(audiences=("vault",))) == (True, None)
    objects[word] |= change
    assert user() is None


@pytest.mark.parametrize(
    ("data", "fields"),
    [
        ({"token-id": "zzzzzz"}, {}),
        ({"token-secret": "1" * 16}, {}),
        ({"expiration": format_time(NOW)}, {}),
        ({"expiration": "soon"}, {}),
        ({"usage-bootstrap-authentication": "false"}, {}),
        ({"auth-extra-groups": "system:bootstrappers:a,system:masters"}, {}),
        ({}, {"type": "Opaque"}),
        ({}, {"metadata": {"deletionTimestamp": format_time(NOW)}}),
    ],
)
async def test_a_bootstrap_token_needs_a_secret_that_is_valid_in_every_field(data, fields):
    cache, token = Cache(), "abcdef." + "0" * 16
    valid = {
        "token-id": "abcdef",
        "token-secret": "0" * 16,
        "usage-bootstrap-authentication": "true",
    }
    secret = cache.put(SECRETS, "kube-system", "bootstrap-token-abcdef", data=encoded(valid))
    secret["type"] = bootstrap_tokens.TYPE
    of_token = Authenticator(cache, Authenticators(audience="us")).of_token
    assert await of_token(token, NOW)
    assert not await of_token(token, NOW, ("vault",))
    secret |= {"data": encoded(valid | data), **fields}
    assert not await of_token(token, NOW)


def request(headers, pem=None):
    return SimpleNamespace(
        path="/api",
        peer=SimpleNamespace(certificate=pem and ssl.PEM_cert_to_DER_cert(pem)),
        headers=headers,
        header=lambda name: headers.get(name, b"").decode(),
        values=lambda _: (),
    )


async def test_a_wrong_token_is_refused_instead_of_being_anonymous():
    ways = Authenticators(tokens=(StaticToken("right", "ada", "", ()),), audience="us")
    authenticator = Authenticator(Cache(), ways)
    assert await authenticator.of_token("right", NOW, ("us",))
    assert not await authenticator.of_token("right", NOW, ("vault",))
    with pytest.raises(ApiError, match="Unauthorized"):
        await authenticator.authenticate(request({b"authorization": b"Bearer wrong"}), NOW)


async def test_a_certificate_expires_on_an_open_connection():
    authenticator, asked = (
        Authenticator(Cache(), Authenticators()),
        request({}, issue(["::1"])["cert"]),
    )
    assert (await authenticator.authenticate(asked, time.time())).name == "raftkv-bench"
    with pytest.raises(ApiError, match="Unauthorized"):
        await authenticator.authenticate(asked, time.time() + 8 * 86400)


def test_only_a_listed_proxy_of_the_proxy_ca_may_name_a_user():
    ours, theirs = issue(["::1"]), issue(["::1"])

    def user(pem, *allowed):
        proxy = FrontProxy(ours["ca"].encode(), allowed)
        return proxy.user_of(request({b"x-remote-user": b"ada"}, pem))

    assert user(ours["cert"], "raftkv-bench").name == "ada"
    assert [user(ours["cert"], "other"), user(theirs["cert"]), user(None)] == [None] * 3


async def test_a_webhooks_answer_holds_for_one_token_one_audience_and_a_while(autojump_clock):
    def answer(**status):
        remote.send.return_value = json.dumps({"status": {"user": {"username": "ada"}, **status}})

    remote = AsyncMock()
    webhook = TokenWebhook(remote, ("us",))
    answer(authenticated=True, audiences=["us"])
    assert await webhook.user_of("a", ())
    assert not await webhook.user_of("a", ("vault",))
    answer()
    assert await webhook.user_of("a", ())
    assert not await webhook.user_of("b", ())
    await trio.sleep(TOKEN_SECONDS + 1)
    assert not await webhook.user_of("a", ())


@pytest.mark.parametrize(
    "change",
    [
        {"aud": "usual"},
        {"exp": NOW},
        {"exp": None},
        {"nbf": NOW + 61},
        {"email": None},
        {"email_verified": False},
        {"email_verified": "false"},
        {"team": "a"},
        {"team": "c"},
    ],
)
def test_an_openid_token_must_meet_every_condition_and_gets_the_prefixes(change):
    mappings = Mapping("email", "oidc:"), Mapping("groups", "oidc:"), None, ()
    issuer = Issuer("", "", "", ("us",), *mappings, claim_rules=(Rule("team", "b"),), user_rules=())
    claims = {
        "aud": "us",
        "exp": NOW + 1,
        "nbf": NOW + 60,
        "email": "a",
        "team": "b",
        "groups": ["g"],
    }
    assert oidc.user_of(issuer, claims, NOW)[:3] == ("oidc:a", "", ("oidc:g",))
    with pytest.raises(InvalidToken):
        oidc.user_of(issuer, claims | change, NOW)


@pytest.mark.parametrize("bound", BOUND)
def test_a_token_ends_when_its_object_is_gone_from_its_namespace(bound):
    cache, signer = Cache(), Signer(signing_key())
    for word, kind in BOUND.items():
        cache.put(kind, "other" if word == bound else "n" * kind.namespaced, "x")
    private = {word: {"name": "x", "uid": "u2"} for word in ("serviceaccount", bound)}
    claims = {"iss": "us", "aud": ["us"], "exp": 2000}
    token = signer.sign(claims | {"kubernetes.io": {"namespace": "n", **private}})
    tokens = ServiceAccountTokens(cache, Verifier((signer.public_key(),)), "us")
    assert tokens.user_of(token, NOW, ()) is None


def test_a_pods_token_needs_its_account_and_names_its_pod_and_node():
    private = {word: {"name": "x", "uid": "u2"} for word in ("serviceaccount", "pod", "node")}
    objects, user = account_token(**{"kubernetes.io": {"namespace": "n", **private}})
    objects["node"]["metadata"]["uid"] = "u3"  # A pod's token outlives the Node object.
    assert user()[:2] == ("system:serviceaccount:n:x", "u2")
    for key in ("pod-name", "pod-uid", "node-name", "node-uid"):
        assert user().extra[f"authentication.kubernetes.io/{key}"] in (("x",), ("u2",))
    objects["serviceaccount"]["metadata"]["uid"] = "u3"
    assert user() is None


def stranger():
    key = ec.generate_private_key(ec.SECP256R1())
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    return Signer(key.private_bytes(*form, serialization.NoEncryption()))


def test_only_a_legacy_token_may_lack_an_expiry_and_every_token_needs_a_known_key():
    signer = Signer(signing_key())
    verifier = Verifier((stranger().public_key(), signer.public_key()))
    assert verifier.claims(signer.sign({"nbf": NOW, "exp": NOW + 1}), NOW)
    for token in (
        signer.sign({"iss": "us"}),
        signer.sign({"iss": LEGACY_ISSUER, "exp": NOW}),
        stranger().sign({"iss": LEGACY_ISSUER}),
        signer.sign({"iss": LEGACY_ISSUER}) + ".x",
        "e30.W10.",
        "W10.e30.",
        "e30.e30",
        "?.e30.",
    ):
        with pytest.raises(InvalidToken):
            verifier.claims(token, NOW)


def test_a_key_verifies_only_signatures_and_only_with_its_own_algorithm():
    signer = Signer(signing_key())
    (web_key,) = Verifier((signer.public_key(),)).key_set()["keys"]
    ((_, key),) = read_key_set({"keys": [web_key, web_key | {"use": "enc"}, {"kty": "oct"}, 1]})
    token = read_token(signer.sign({}))
    for algorithm in ("ES256", "ES384", "RS256", "HS256", "none"):
        assert verifies(key, evolve(token, algorithm=algorithm)) == (algorithm == "ES256")


def websocket(token):
    hidden = base64.urlsafe_b64encode(token).rstrip(b"=")
    return {
        b"connection": b"Upgrade",
        b"upgrade": b"websocket",
        b"sec-websocket-protocol": b"v5, base64url.bearer.authorization.k8s.io." + hidden,
    }


async def test_a_wrong_websocket_token_is_refused_instead_of_being_anonymous():
    authenticator = Authenticator(Cache(), Authenticators((StaticToken("right", "ada", "", ()),)))
    assert (await authenticator.authenticate(request(websocket(b"right")), NOW)).name == "ada"
    for token in (b"wrong", b"\xff"):
        with pytest.raises(ApiError, match="Unauthorized"):
            await authenticator.authenticate(request(websocket(token)), NOW)


@pytest.mark.parametrize("anonymous", [Anonymous(False), Anonymous(paths=frozenset(["/livez"]))])
@pytest.mark.parametrize("headers", [{}, {b"authorization": b"Basic right"}])
async def test_a_request_without_a_bearer_token_needs_anonymous_access(anonymous, headers):
    ways = Authenticators((StaticToken("right", "ada", "", ()),))
    user = await Authenticator(Cache(), ways).authenticate(request(headers), NOW)
    assert user.groups == ("system:unauthenticated",)
    with pytest.raises(ApiError, match="Unauthorized"):
        await Authenticator(Cache(), evolve(ways, anonymous=anonymous)).authenticate(
            request(headers), NOW
        )


async def test_only_a_proxys_certificate_makes_the_remote_user_header_count():
    proxy, client = issue(["::1"]), issue(["::1"])
    ways = Authenticators(proxy=FrontProxy(proxy["ca"].encode(), ()))
    authenticator, named = Authenticator(Cache(), ways), {b"x-remote-user": b"ada"}
    requests = request(named, proxy["cert"]), request(named), request(named, client["cert"])
    users = [await authenticator.authenticate(each, time.time()) for each in requests]
    assert [user.name for user in users] == ["ada", "system:anonymous", "raftkv-bench"]
    assert ["system:authenticated" in user.groups for user in users] == [True, False, True]


async def test_an_openid_token_is_valid_only_for_the_api_servers_audience():
    ways = Authenticators(oidc=Mock(user_of=AsyncMock(return_value=User("ada"))), audience="us")
    of_token = Authenticator(Cache(), ways).of_token
    assert await of_token("token", NOW, ("vault", "us"))
    assert not await of_token("token", NOW, ("vault",))


@pytest.mark.parametrize(
    ("status", "valid_for"),
    [
        ({"authenticated": True}, ["us"]),
        ({"authenticated": True, "audiences": ["vault"]}, ["vault"]),
        ({"authenticated": "false"}, []),
        (None, []),
    ],
)
async def test_a_webhook_vouches_for_another_audience_only_by_naming_it(status, valid_for):
    remote = Mock(send=AsyncMock(return_value=json.dumps({"status": status})))
    webhook = TokenWebhook(remote, ("us",))
    assert [each for each in ("us", "vault") if await webhook.user_of("a", (each,))] == valid_for


@pytest.fixture
def provider(monkeypatch):
    """Two OpenID issuers with a key each, and the documents that they serve."""
    signers, documents, issuers = {"https://a": stranger(), "https://b": stranger()}, {}, []
    for url, signer in signers.items():
        documents[url] = {"issuer": url, "jwks_uri": f"{url}/keys"}
        documents[f"{url}/keys"] = Verifier((signer.public_key(),)).key_set()
        mappings = Mapping("sub"), Mapping("groups"), None
        issuers.append(Issuer(url, url, "", ("us",), *mappings, (), (), ()))

    def remote(_, url, *__):
        body = documents[url] if isinstance(documents[url], str) else json.dumps(documents[url])
        return Mock(send=AsyncMock(return_value=body.encode()))

    def sign(issuer="https://a", signer="https://a", **claims):
        usual = {"iss": issuer, "sub": "ada", "aud": "us", "exp": NOW + 1}
        return signers[signer].sign(usual | claims)

    monkeypatch.setattr(oidc, "Remote", remote)
    user_of = oidc.OpenIdConnect(tuple(issuers), None).user_of
    return SimpleNamespace(documents=documents, sign=sign, user=lambda token: user_of(token, NOW))


async def test_an_openid_token_needs_a_key_of_its_own_issuer(provider):
    assert await provider.user(provider.sign())
    assert await provider.user(provider.sign("https://b", "https://b"))
    for issuer in ("https://b", "https://c", "a"):
        assert not await provider.user(provider.sign(issuer))
    assert not await provider.user(provider.sign(signer="https://b"))


@pytest.mark.parametrize("issuer", ["https://", "https://b"])
async def test_keys_from_the_discovery_document_of_another_issuer_are_refused(provider, issuer):
    provider.documents["https://a"]["issuer"] = issuer
    assert not await provider.user(provider.sign())


async def test_a_key_that_the_issuer_has_withdrawn_ends_with_the_next_refresh(
    provider, autojump_clock
):
    assert await provider.user(provider.sign())
    provider.documents["https://a/keys"] = provider.documents["https://b/keys"]
    assert not await provider.user(provider.sign(signer="https://b"))
    await trio.sleep(oidc.REFRESH_SECONDS)
    assert await provider.user(provider.sign(signer="https://b"))
    assert not await provider.user(provider.sign())


@pytest.mark.parametrize("wrong", [{"signer": "https://b"}, {"aud": "other"}, {"exp": NOW}])
async def test_distributed_groups_need_a_valid_token_of_their_own(provider, wrong):
    sources = {"_claim_names": {"groups": "s"}, "_claim_sources": {"s": {"endpoint": "groups"}}}
    provider.documents["groups"] = provider.sign(groups=["g"])
    assert (await provider.user(provider.sign(**sources))).groups == ("g",)
    assert (await provider.user(provider.sign(groups="own", **sources))).groups == ("own",)
    provider.documents["groups"] = provider.sign(groups=["g"], **wrong)
    assert not await provider.user(provider.sign(**sources))


@pytest.mark.parametrize("claims", [{"sub": ""}, {"sub": 1}, {"groups": [1]}, {"groups": {"g": 1}}])
async def test_an_openid_user_needs_a_name_and_groups_that_are_text(provider, claims):
    assert not await provider.user(provider.sign(**claims))


@pytest.mark.parametrize("rules", ["claim_rules", "user_rules"])
@pytest.mark.parametrize("value", [False, "true", 1])
def test_an_openid_validation_expression_must_be_true(rules, value):
    issuer = Issuer("", "", "", ("us",), Mapping("sub"), None, None, (), (), ())
    issuer = evolve(issuer, **{rules: (Rule(expression=Mock(evaluate=lambda _: value)),)})
    with pytest.raises(InvalidToken, match="validation expression"):
        oidc.user_of(issuer, {"sub": "ada", "aud": "us", "exp": NOW + 1}, NOW)
