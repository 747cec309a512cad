"""A credential yields exactly the user that it names, whatever the caches hold."""

import base64
import datetime
import hashlib
import json
from functools import cache
from unittest.mock import AsyncMock, Mock

import jwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from k8slite.api.kinds import NODES, SECRETS, SERVICE_ACCOUNTS
from k8slite.api.meta import format_time
from k8slite.api.status import ApiError
from k8slite.apiserver import StaticToken
from k8slite.apiserver.auth import accounts, authenticate, bootstrap_tokens, front_proxy, jose
from k8slite.apiserver.auth.accounts import CREDENTIAL, LAST_USED, ServiceAccountTokens
from k8slite.apiserver.auth.authenticate import Authenticator, Authenticators
from k8slite.apiserver.auth.front_proxy import FrontProxy
from k8slite.apiserver.auth.jose import InvalidToken
from k8slite.apiserver.auth.jwt import LEGACY_ISSUER, Signer, Verifier
from k8slite.apiserver.user import User
from tests.safety.cache import Cache
from tests.safety.test_authentication import NOW, encoded, request, websocket

PEM = serialization.Encoding.PEM
CA_KEY = ec.generate_private_key(ec.SECP256R1())
KNOWN = "system:authenticated"


def certificate(subject, issuer="CN=ca", key=CA_KEY):
    """Return a certificate that expires at NOW. Its subject is read from right to left."""
    start, end = (datetime.datetime.fromtimestamp(at, datetime.UTC) for at in (0, NOW))
    names = (x509.Name.from_rfc4514_string(each) for each in (issuer, subject))
    builder = x509.CertificateBuilder(*names, CA_KEY.public_key(), 1, start, end)
    return builder.sign(key, hashes.SHA256()).public_bytes(PEM).decode()


def proxy_for(*allowed):
    return FrontProxy(certificate("CN=ca").encode(), allowed)


@pytest.mark.parametrize("subject", ["CN=ada", "O=nameless"])
@pytest.mark.parametrize("is_proxy", [False, True])
async def test_an_expired_certificate_is_refused_on_an_open_connection(subject, is_proxy):
    ways = Authenticators(
        (StaticToken("t", "bob", "", ()),), proxy=proxy_for() if is_proxy else None
    )
    user_of, pem = Authenticator(Cache(), ways).authenticate, certificate(subject)
    asked = request({b"x-remote-user": b"ada"}, pem)
    name = "ada" if is_proxy or subject == "CN=ada" else "system:anonymous"
    assert [(await user_of(asked, now)).name for now in (NOW - 1, NOW)] == [name] * 2
    with pytest.raises(ApiError, match="Unauthorized"):
        await user_of(asked, NOW + 1)
    assert (await user_of(request({b"authorization": b"bearer  t "}, pem), NOW + 1)).name == "bob"


@pytest.mark.parametrize(
    ("subject", "key", "headers"),
    [
        ("CN=front", CA_KEY, {}),
        ("CN=other", CA_KEY, {b"x-remote-user": b"ada"}),
        ("O=nameless", ec.generate_private_key(ec.SECP256R1()), {b"x-remote-user": b"ada"}),
    ],
    ids=["proxy-without-a-user", "proxy-not-allowed", "client-without-a-name"],
)
async def test_a_certificate_that_names_no_user_is_refused_but_a_token_works(subject, key, headers):
    """kube-apiserver 1.34 answers in this way."""
    ways = Authenticators((StaticToken("t", "bob", "", ()),), proxy=proxy_for("front"))
    user_of, pem = Authenticator(Cache(), ways).authenticate, certificate(subject, key=key)
    with pytest.raises(ApiError, match="Unauthorized"):
        await user_of(request(headers, pem), NOW)
    assert (await user_of(request({b"authorization": b"Bearer t"}, pem), NOW)).name == "bob"


@pytest.mark.parametrize("uids", ["", "1", "21"])
async def test_a_certificate_names_its_last_common_name_its_groups_and_its_first_uid(uids):
    fields = [f"{authenticate.UID.dotted_string}={each}" for each in uids]
    asked = request({}, certificate(",".join(["CN=ada,CN=b,CN=c,O=h,O=g", *fields])))
    user = await Authenticator(Cache(), Authenticators()).authenticate(asked, NOW)
    credential = f"X509SHA256={hashlib.sha256(asked.peer.certificate).hexdigest()}"
    assert user == User("ada", uids[-1:], ("g", "h", KNOWN), {CREDENTIAL: (credential,)})


def test_a_proxy_passes_on_the_uid_the_groups_and_the_extra_fields():
    headers = {b"x-remote-user": b"ada", b"x-remote-uid": b"1", b"x-remote-group": b"g"}
    headers[b"x-remote-extra-a.b%2fc"] = b"v"
    asked = request(headers, certificate("CN=proxy,CN=b,CN=c"))
    asked.values = lambda name: (headers[name].decode(),)
    assert proxy_for("x", "proxy").user_of(asked) == User("ada", "1", ("g",), {"a.b/c": ("v",)})
    assert proxy_for("b", "c").user_of(asked) is None


def test_a_proxys_certificate_needs_both_the_name_and_the_signature_of_the_ca():
    other_key = ec.generate_private_key(ec.SECP256R1())
    pems = certificate("O=a"), certificate("CN=a", "CN=other"), certificate("CN=a", key=other_key)
    proxy = proxy_for()
    assert [proxy.issued(request({}, pem).peer.certificate) for pem in pems] == [True, False, False]


async def test_the_certificate_caches_are_bounded_and_keep_users_apart(monkeypatch):
    for module in (authenticate, front_proxy):
        monkeypatch.setattr(module, "CACHE_MAX", 2)
    monkeypatch.setattr(
        x509, "load_der_x509_certificate", load := Mock(wraps=x509.load_der_x509_certificate)
    )
    asked = {name: request({}, certificate(f"CN={name}")) for name in "abc"}
    authenticator, proxy = Authenticator(Cache(), Authenticators()), proxy_for()
    for name, is_cached in zip("abacca", (0, 0, 1, 0, 1, 0), strict=True):
        load.reset_mock()
        assert (await authenticator.authenticate(asked[name], NOW)).name == name
        assert proxy.issued(asked[name].peer.certificate)
        assert load.call_count == (0 if is_cached else 2)


@pytest.mark.parametrize("groups", [(), (KNOWN,), ("system:unauthenticated",)])
async def test_a_user_is_either_authenticated_or_unauthenticated(groups):
    ways = Authenticators((StaticToken("t", "ada", "1", groups),))
    assert await Authenticator(Cache(), ways).of_token("t", NOW) == User(
        "ada", "1", groups or (KNOWN,)
    )


@pytest.mark.parametrize("first", range(5))
async def test_the_first_method_that_accepts_a_token_names_its_user(first, monkeypatch):
    users = [User(f"{n}") if n >= first else None for n in range(5)]
    monkeypatch.setattr(authenticate, "user_of_bootstrap_token", lambda *_: users[2])
    ways = Authenticators(
        (StaticToken("t", "0", "", ()),) if users[0] else (),
        Mock(user_of=lambda *_: users[1]),
        *(Mock(user_of=AsyncMock(return_value=each)) for each in users[3:]),
    )
    assert await Authenticator(Cache(), ways).of_token("t", NOW) == User(f"{first}", "", (KNOWN,))


async def test_only_the_bearer_scheme_and_the_bearer_subprotocol_carry_a_token():
    user_of = Authenticator(
        Cache(), Authenticators((StaticToken("t", "ada", "", ()),))
    ).authenticate
    for scheme in (b"Basic t", b"Token t"):
        assert (await user_of(request({b"authorization": scheme}), NOW)).name == "system:anonymous"
    no_upgrade = {**websocket(b"t"), b"connection": b"keep-alive"}
    assert (await user_of(request(no_upgrade), NOW)).name == "system:anonymous"
    token = b"base64url.bearer.authorization.k8s.io.dA"
    for protocols in (token, b"v5, %b, %b" % (token, token)):
        with pytest.raises(ApiError, match="Unauthorized"):
            await user_of(request({**websocket(b"t"), b"sec-websocket-protocol": protocols}), NOW)


def account_tokens(**claims):
    """Return the objects and an authenticator for which every token has these claims."""
    objects, verifier = Cache(), Mock(claims=Mock(return_value=claims))
    objects.put(SERVICE_ACCOUNTS, "n", "x")
    objects.put(NODES, "", "x")
    objects.put(SECRETS, "n", "x", data=encoded({"token": "t"}))
    return objects, verifier, ServiceAccountTokens(objects, verifier, "us")


X = {"name": "x", "uid": "u2"}
ACCOUNT = {"namespace": "n", "serviceaccount": X}
CLAIMS = {"iss": "us", "aud": ["us"], "jti": "1", "kubernetes.io": ACCOUNT}


@pytest.mark.parametrize(
    "change", [{"aud": None}, {"kubernetes.io": None}, {"kubernetes.io": {"namespace": "n"}}]
)
def test_a_token_without_an_audience_or_an_account_is_invalid(change):
    assert account_tokens(**CLAIMS)[2].user_of("t", NOW, ("vault", "us"))
    assert account_tokens(**CLAIMS | change)[2].user_of("t", NOW, ()) is None


def test_a_secrets_token_names_its_secret_and_outlives_its_node():
    private = ACCOUNT | {"secret": X, "node": {"name": "gone"}}
    user = account_tokens(**CLAIMS | {"kubernetes.io": private})[2].user_of("t", NOW, ())
    extra = {"credential-id": "JTI=1", "secret-name": "x", "secret-uid": "u2", "node-name": "gone"}
    assert user.extra == {f"authentication.kubernetes.io/{k}": (v,) for k, v in extra.items()}


@pytest.mark.parametrize("expiry", [{}, {"exp": NOW + 1}])
def test_the_token_cache_is_bounded_and_verifies_each_new_token(monkeypatch, expiry):
    monkeypatch.setattr(accounts, "CACHE_MAX", 2)
    _, verifier, tokens = account_tokens(**CLAIMS, **expiry)
    assert all(tokens.user_of(token, NOW, ()) for token in "abacca")
    assert [each.args[0] for each in verifier.claims.call_args_list] == [*"abca"]


LEGACY = {"iss": LEGACY_ISSUER} | {
    f"kubernetes.io/serviceaccount/{key}": value
    for key, value in {
        "namespace": "n",
        "secret.name": "x",
        "service-account.name": "x",
        "service-account.uid": "u2",
    }.items()
}


def test_a_legacy_token_must_be_the_one_in_an_existing_secret():
    objects, _, tokens = account_tokens(**LEGACY)
    assert [bool(tokens.user_of(each, NOW, ("us",))) for each in "stu"] == [False, True, False]
    objects.put(SECRETS, "n", "x")
    assert tokens.user_of("t", NOW, ()) is None
    objects.cache(SECRETS).clear()
    assert tokens.user_of("t", NOW, ()) is None


@pytest.mark.parametrize("last_used", ["1969-12-31", "1970-01-01", "1970-01-02"])
def test_the_use_of_a_legacy_token_is_recorded_once_a_day(last_used):
    objects, verifier, tokens = account_tokens(**LEGACY)
    secret, used = objects.cache(SECRETS).get("n", "x"), []
    secret.parsed()["metadata"]["labels"] = {LAST_USED: last_used}
    for each in (None, tokens):
        authenticator = Authenticator(objects, Authenticators(accounts=each))
        authenticator.watch_secret_tokens(used.append)
        assert authenticator.key_set() == (verifier.key_set() if each else {"keys": []})
    assert tokens.user_of("t", NOW, ())
    assert used == [secret] * (last_used != "1970-01-01")


def test_a_bootstrap_token_has_its_extra_groups_until_it_expires():
    def user(now=NOW, **data):
        secret["data"] = encoded(valid) | data
        return bootstrap_tokens.user_of_bootstrap_token(objects, "abcdef." + "0" * 16, now)

    valid = {"token-id": "abcdef", "token-secret": "0" * 16, "expiration": format_time(NOW + 1)}
    valid["usage-bootstrap-authentication"] = "true"
    valid["auth-extra-groups"] = " system:bootstrappers:a ,"
    objects, secret = Cache(), {}
    assert user() is None
    secret = objects.put(
        SECRETS, "kube-system", "bootstrap-token-abcdef", type=bootstrap_tokens.TYPE
    )
    groups = "system:bootstrappers", "system:bootstrappers:a"
    assert (user(), user(NOW + 2)) == (User("system:bootstrap:abcdef", "", groups), None)
    for field in ("token-id", "token-secret", "usage-bootstrap-authentication"):
        for value in (None, "a", "/w==", *encoded({1: "0", 2: "z"}).values()):
            assert user(**{field: value}) is None
    del secret["data"]
    assert not bootstrap_tokens.user_of_bootstrap_token(objects, "abcdef." + "0" * 16, NOW)


@cache
def private_key(algorithm):
    curves = {"ES256": ec.SECP256R1, "ES384": ec.SECP384R1, "ES512": ec.SECP521R1}
    if algorithm in curves:
        return ec.generate_private_key(curves[algorithm]())
    return rsa.generate_private_key(65537, 2048) if algorithm == "RS256" else private_key("RS256")


def pem_of(key):
    return key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())


def public_pem_of(key):
    return key.public_key().public_bytes(PEM, serialization.PublicFormat.SubjectPublicKeyInfo)


@pytest.mark.parametrize("family", ["RS", "PS", "ES"])
@pytest.mark.parametrize("bits", [256, 384, 512])
def test_service_account_tokens_allow_fewer_algorithms_than_openid_tokens(family, bits):
    algorithm = f"{family}{bits}"
    key = private_key(algorithm)
    text = jwt.encode({"exp": 1}, key, algorithm)
    assert jose.verifies(key.public_key(), jose.read_token(text))
    verifier = Verifier((public_pem_of(key),))
    if algorithm in ("RS256", "ES256"):
        assert verifier.claims(text, 0) == {"exp": 1}
    else:
        with pytest.raises(InvalidToken):
            verifier.claims(text, 0)


@pytest.mark.parametrize("algorithm", ["RS256", "ES256"])
def test_others_can_verify_our_tokens_with_the_published_key(algorithm):
    key = private_key(algorithm)
    signer = Signer(pem_of(key))
    text, published = signer.sign({"a": "b"}), Verifier((signer.public_key(),)).key_set()
    header = jwt.get_unverified_header(text)
    expected = jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True)
    expected.pop("key_ops", None)
    assert published == {"keys": [expected | header | {"use": "sig"}]}
    assert jwt.decode(text, key.public_key(), [algorithm]) == {"a": "b"}
    assert dict(jose.read_key_set(published)) == {header["kid"]: key.public_key()}


@pytest.mark.parametrize("bits", [2047, 2048, 2049])
def test_a_published_modulus_has_no_leading_zero_and_is_complete(bits):
    key = rsa.RSAPublicNumbers(65537, 2**bits - 1).public_key()
    pem = key.public_bytes(PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    (published,) = Verifier((pem,)).key_set()["keys"]
    assert published["n"] == jwt.algorithms.RSAAlgorithm.to_jwk(key, as_dict=True)["n"]


def test_a_key_of_another_type_is_refused():
    key = ed25519.Ed25519PrivateKey.generate()
    with pytest.raises(ValueError, match="RSA or"):
        Signer(pem_of(key))
    with pytest.raises(ValueError, match="RSA or"):
        Verifier((public_pem_of(key),))
    bitcoin = ec.generate_private_key(ec.SECP256K1())
    keys = [
        jwt.algorithms.OKPAlgorithm.to_jwk(key.public_key(), as_dict=True),
        jwt.algorithms.ECAlgorithm.to_jwk(bitcoin.public_key(), as_dict=True),
        {"kty": "oct", "k": "c2VjcmV0"},
        {"kty": "RSA", "n": 1, "e": 1},
        {"kty": "RSA", "n": "AA", "e": "AA"},
        {"kty": "RSA", "n": "A", "e": "A"},
        {"kty": "EC"},
        {"kty": "EC", "crv": "P-256", "x": "A" * 43, "y": "A" * 43},
    ]
    assert jose.read_key_set({"keys": keys}) == []


@pytest.mark.parametrize("document", [[], {}, {"keys": {}}])
def test_a_key_set_is_an_object_with_a_list(document):
    with pytest.raises(ValueError, match="not a JSON Web Key Set"):
        jose.read_key_set(document)


@pytest.mark.parametrize("claims", [{}, {"iss": "a"}, {"iss": "z"}, {"nbf": 1, "exp": 2}])
def test_a_token_without_an_expiry_is_invalid_at_any_time(claims):
    signer = Signer(pem_of(CA_KEY))
    with pytest.raises(InvalidToken):
        Verifier((signer.public_key(),)).claims(signer.sign(claims), 0)


def test_a_legacy_token_without_an_expiry_is_valid_at_any_time():
    signer = Signer(pem_of(CA_KEY))
    assert Verifier((signer.public_key(),)).claims(signer.sign(LEGACY), 1e12) == LEGACY


@pytest.mark.parametrize("issuer", ["https://kubernetes.default.svc", "us"])
def test_only_the_legacy_issuer_has_its_tokens_checked_against_a_secret(issuer):
    objects, verifier, _ = account_tokens(**CLAIMS | {"iss": issuer})
    assert ServiceAccountTokens(objects, verifier, issuer).user_of("t", NOW, ("us",))


def test_a_token_is_three_parts_of_strict_base64():
    header = (
        base64.urlsafe_b64encode(json.dumps({"alg": "a", "kid": "k"}).encode()).decode().rstrip("=")
    )
    assert jose.read_token(f"{header}.e30.AA") == jose.Token(
        "a", "k", {}, f"{header}.e30".encode(), b"\0"
    )
    for text in ("e30.e30.AA.", "e30.e30.A!!!!A", "e30.e30.A", "AA.e30.AA", "W10.e30.", "e30.W10."):
        with pytest.raises(InvalidToken):
            jose.read_token(text)
