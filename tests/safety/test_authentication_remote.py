"""OpenID issuers and webhooks are asked exactly, and their failures let nobody in."""

import json
from unittest.mock import AsyncMock, Mock

import pytest
import trio
from attrs import evolve

from k8slite.api.cel import EvaluationError
from k8slite.api.selectors import parse_fields, parse_labels
from k8slite.apiserver.auth import oidc, webhooks
from k8slite.apiserver.auth.configuration import Authorizer, Issuer, Mapping, Rule
from k8slite.apiserver.auth.jose import InvalidToken
from k8slite.apiserver.auth.jwt import Verifier
from k8slite.apiserver.auth.rbac import Attributes, Decision
from k8slite.apiserver.auth.remote import RemoteError
from k8slite.apiserver.user import User
from tests.safety.test_authentication import NOW, stranger

ISSUER = Issuer(
    "https://a", "a", "ca", ("x", "us"), Mapping("sub"), Mapping("groups"), None, (), (), ()
)
CLAIMS = {"iss": "https://a", "sub": "ada", "aud": ["y", "us"], "exp": NOW + 1}
ADA = User("ada", "1", ("g",), {"k": ("v",)})
SHOWN = {"uid": "1", "groups": ["g"], "extra": {"k": ["v"]}}


def claim(name):
    return Mock(evaluate=lambda variables: variables["claims"].get(name))


def test_expressions_map_claims_to_the_user_that_the_user_rules_see():
    rule = Rule(expression=Mock(evaluate={"user": {"username": "ada", **SHOWN}}.__eq__))
    issuer = evolve(
        ISSUER,
        uid=Mapping(expression=claim("id")),
        groups=Mapping(expression=claim("teams")),
        extra=tuple((name, claim(name)) for name in ("k", "empty", "absent")),
        user_rules=(rule,),
    )
    claims = CLAIMS | {
        "id": "1",
        "teams": ("g", ""),
        "k": "v",
        "empty": "",
        "email_verified": False,
    }
    assert oidc.user_of(issuer, claims, NOW) == ADA
    assert oidc.user_of(evolve(issuer, user_rules=()), CLAIMS, NOW) == User("ada")


def test_an_expression_that_fails_refuses_the_token():
    broken = Mapping(expression=Mock(evaluate=Mock(side_effect=EvaluationError("no"))))
    with pytest.raises(InvalidToken):
        oidc.user_of(evolve(ISSUER, groups=broken), CLAIMS, NOW)


def test_a_token_needs_no_start_but_always_an_expiry():
    issuer = evolve(ISSUER, username=Mapping("a"), groups=None)
    claims = {"a": "ada", "aud": "us", "email_verified": False}
    assert oidc.user_of(issuer, claims | {"exp": 0.5}, -oidc.EARLY_SECONDS) == User("ada")
    for expiry in ({}, {"exp": "9"}, {"exp": -1}):
        with pytest.raises(InvalidToken):
            oidc.user_of(issuer, claims | expiry, 0)


class Provider:
    """Serves documents by URL. A document may also be an error, or a delay in seconds."""

    def __init__(self, monkeypatch, issuer=ISSUER, *others):
        self.signer, self.asked = stranger(), []
        keys = Verifier((self.signer.public_key(),)).key_set()
        self.documents = {"a": {"issuer": issuer.url, "jwks_uri": "keys"}, "keys": keys}
        self._issuers = oidc.OpenIdConnect((issuer, *others), None)
        monkeypatch.setattr(oidc, "Remote", self._remote)

    def _remote(self, _, url, *credentials):
        async def send(*_):
            self.asked.append((url, *credentials))
            document = self.documents[url]
            await trio.sleep(document if isinstance(document, int) else 0)
            if isinstance(document, Exception):
                raise document
            return document if isinstance(document, bytes) else json.dumps(document).encode()

        return Mock(send=send)

    async def user(self, **claims):
        return await self._issuers.user_of(self.signer.sign(CLAIMS | claims), NOW)


@pytest.mark.parametrize("host", ["a.com", "accounts.google.com", "z.com"])
async def test_only_google_may_leave_out_the_scheme_of_its_url(monkeypatch, host):
    provider = Provider(monkeypatch, evolve(ISSUER, url=f"https://{host}", groups=None))
    assert await provider.user(iss=f"https://{host}")
    assert bool(await provider.user(iss=host)) == (host == "accounts.google.com")


async def test_keys_are_fetched_once_for_all_tokens_and_must_have_the_tokens_key_id(
    monkeypatch, autojump_clock
):
    provider = Provider(monkeypatch)
    assert await provider.user()
    await trio.sleep(60)
    assert await provider.user()
    assert provider.asked == [("a", "ca"), ("keys", "ca")]
    provider = Provider(monkeypatch)
    provider.documents["keys"]["keys"][0]["kid"] = "another"
    assert not await provider.user()
    provider.signer._header = b"eyJhbGciOiJFUzI1NiJ9"  # {"alg":"ES256"}
    assert await provider.user()


@pytest.mark.parametrize("failure", [RemoteError("down"), b"?", [], 99])
async def test_an_issuer_that_fails_is_asked_again_only_after_ten_seconds(
    monkeypatch, autojump_clock, failure
):
    provider = Provider(monkeypatch)
    working, provider.documents["a"] = provider.documents["a"], failure
    assert not await provider.user()
    assert trio.current_time() == (10 if failure == 99 else 0)
    provider.documents["a"] = working
    await trio.sleep(9.5)
    assert not await provider.user()
    await trio.sleep(1)
    assert await provider.user()


SOURCE = {"s": {"endpoint": "groups", "access_token": "secret"}}
DISTRIBUTED = {"_claim_names": {"groups": "s"}, "_claim_sources": SOURCE}


@pytest.mark.parametrize(
    ("change", "groups"),
    [
        ({}, ("g",)),
        ({"_claim_names": {"other": "s"}}, ()),
        ({"_claim_sources": {"s": {"JWT": "aggregated"}}}, ()),
        ({"_claim_names": ["groups"]}, None),
        ({"_claim_sources": None}, None),
        ({"_claim_sources": {}}, None),
        ({"exp": NOW}, None),
    ],
)
async def test_distributed_groups_are_fetched_only_for_a_valid_token(monkeypatch, change, groups):
    provider = Provider(monkeypatch)
    provider.documents["groups"] = provider.signer.sign(CLAIMS | {"groups": ["g"]}).encode()
    user = await provider.user(**DISTRIBUTED | change)
    assert (user and user.groups) == groups
    assert provider.asked[2:] == [("groups", "ca", "secret")] * bool(groups)


async def test_an_issuer_without_a_groups_claim_ignores_distributed_claims(monkeypatch):
    provider = Provider(monkeypatch, evolve(ISSUER, groups=None))
    assert await provider.user(_claim_names=None) == User("ada")


@pytest.mark.parametrize("failure", [RemoteError("down"), b"\xff", b"?", 99, None])
async def test_a_token_is_refused_if_its_groups_cannot_be_fetched(
    monkeypatch, autojump_clock, failure
):
    provider = Provider(monkeypatch)
    provider.documents["groups"] = failure or provider.signer.sign(CLAIMS).encode()
    assert not await provider.user(**DISTRIBUTED)


async def test_distributed_groups_may_be_signed_by_an_issuer_that_is_not_configured(monkeypatch):
    provider, other = Provider(monkeypatch), stranger()
    provider.documents |= {
        "groups": other.sign(CLAIMS | {"iss": "https://b/", "groups": "g"}).encode(),
        "https://b/.well-known/openid-configuration": {"issuer": "https://b/", "jwks_uri": "b"},
        "b": Verifier((other.public_key(),)).key_set(),
    }
    user = await provider.user(**DISTRIBUTED | {"_claim_sources": {"s": {"endpoint": "groups"}}})
    assert (user.groups, provider.asked[2]) == (("g",), ("groups", "ca", ""))
    provider.signer = other
    assert not await provider.user(iss="https://b/")


async def test_a_configured_issuer_of_distributed_groups_is_verified_with_its_own_settings(
    monkeypatch,
):
    second = evolve(ISSUER, url="https://b", discovery_url="b", ca="own", audiences=("b",))
    provider, other = Provider(monkeypatch, ISSUER, second), stranger()
    provider.documents |= {
        "groups": other.sign(CLAIMS | {"iss": "https://b", "groups": "g"}).encode(),
        "b": {"issuer": "https://b", "jwks_uri": "b/keys"},
        "b/keys": Verifier((other.public_key(),)).key_set(),
    }
    assert (await provider.user(**DISTRIBUTED)).groups == ("g",)
    assert provider.asked[3:] == [("b", "own"), ("b/keys", "own")]


def answering(**status):
    return Mock(send=AsyncMock(return_value=json.dumps({"status": status})))


def spec_sent_to(remote):
    return json.loads(remote.send.call_args.args[1])["spec"]


@pytest.mark.parametrize(("info", "user"), [({"username": "ada", **SHOWN}, ADA), (None, User(""))])
async def test_a_token_webhook_names_the_user_for_two_minutes(autojump_clock, info, user):
    remote = answering(authenticated=True, user=info, audiences=["a", "us"])
    webhook = webhooks.TokenWebhook(remote, ("us", "b"))
    for at, calls in ((0, 1), (119.5, 1), (120, 2)):
        await trio.sleep_until(at)
        assert (await webhook.user_of("t", ()), remote.send.call_count) == (user, calls)
    assert spec_sent_to(remote) == {"token": "t", "audiences": ["us", "b"]}


async def test_a_webhook_that_hangs_fails_after_its_timeout(autojump_clock):
    async def hang(*_):
        await trio.sleep_forever()

    remote = Mock(send=hang)
    assert await webhooks.TokenWebhook(remote, ("us",)).user_of("t", ()) is None
    assert trio.current_time() == 30
    webhook = webhooks.WebhookAuthorizer(Authorizer("Webhook", timeout_seconds=3), remote)
    decision = await webhook.decide(ADA, Attributes("get"))
    assert decision == Decision(False, "context deadline exceeded", failed=True)
    assert trio.current_time() == 33


@pytest.mark.parametrize("answer", ["[]", "{}", '{"status": 1}'])
async def test_an_answer_without_a_status_is_a_failure(answer):
    remote = Mock(send=AsyncMock(return_value=answer))
    webhook = webhooks.WebhookAuthorizer(Authorizer("Webhook"), remote)
    assert (await webhook.decide(ADA, Attributes("get"))).failed


@pytest.mark.parametrize(
    ("status", "seconds"), [({"allowed": True}, 300), ({"allowed": False, "reason": "no"}, 30)]
)
async def test_a_refusal_is_cached_for_less_time_than_a_permission(autojump_clock, status, seconds):
    remote = answering(**status)
    webhook = webhooks.WebhookAuthorizer(Authorizer("Webhook"), remote)
    for at, calls in ((5, 1), (4.5 + seconds, 1), (5 + seconds, 2)):
        await trio.sleep_until(at)
        assert await webhook.decide(ADA, Attributes("get")) == Decision(**status)
        assert remote.send.call_count == calls


@pytest.mark.parametrize("result", [True, False, "true", EvaluationError("no")])
async def test_a_webhook_is_asked_only_if_all_its_match_conditions_are_true(result):
    conditions = [Mock(evaluate=Mock(side_effect=[each])) for each in (True, result)]
    settings = Authorizer("Webhook", fails_closed=True, conditions=conditions)
    webhook = webhooks.WebhookAuthorizer(settings, answering(allowed=True))
    decision = await webhook.decide(ADA, Attributes("get"))
    assert (decision.allowed, decision.denied) == (result is True, isinstance(result, Exception))


async def test_a_full_cache_drops_its_oldest_answer(monkeypatch):
    monkeypatch.setattr(webhooks, "ANSWERS_MAX", 2)
    answers = webhooks.TtlCache()
    for key in "abac":
        answers.put(key, key, 1000)
    assert [answers.get(key) for key in "abc"] == ["a", None, "c"]


def test_a_review_tells_the_webhook_everything_about_the_user_and_the_request():
    names = dict(zip(Attributes._fields, "vgrsnx", strict=False))
    selectors = {"fields": parse_fields("a=1,b!=2"), "labels": parse_labels("a=1,b!=2,c,!d,e>1")}
    shared = [
        {"key": "a", "operator": "In", "values": ["1"]},
        {"key": "b", "operator": "NotIn", "values": ["2"]},
    ]
    more = [{"key": "c", "operator": "Exists"}, {"key": "d", "operator": "DoesNotExist"}]
    attributes = names | {"version": "*", "fieldSelector": {"requirements": shared}}
    attributes["labelSelector"] = {"requirements": shared + more}
    found = webhooks.review_of(ADA, Attributes(**names, **selectors))
    assert found == {"user": "ada", **SHOWN, "resourceAttributes": attributes}
    for asked, told in (
        (Attributes("get"), {"resourceAttributes": {"verb": "get", "version": "*"}}),
        (Attributes("get", path="/"), {"nonResourceAttributes": {"verb": "get", "path": "/"}}),
    ):
        assert webhooks.review_of(User("ada"), asked) == {"user": "ada", **told}
