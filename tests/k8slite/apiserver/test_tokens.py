"""Service-account tokens: refused when modified, expired or signed with another key."""

from __future__ import annotations

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from k8slite.api.meta import parse_time
from k8slite.apiserver.auth.jose import InvalidToken
from k8slite.apiserver.auth.jwt import Signer, Verifier
from k8slite.apiserver.server import Apiserver
from tests.k8slite.apiserver.support import ALICE, Session

CLAIMS = {"sub": "system:serviceaccount:default:x", "nbf": 100, "exp": 200}


def pem(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


KEYS = {
    "ES256": pem(ec.generate_private_key(ec.SECP256R1())),
    "RS256": pem(rsa.generate_private_key(65537, 2048)),
}


@pytest.mark.parametrize("algorithm", list(KEYS))
def test_a_token_is_good_in_its_time_and_unchanged(algorithm: str) -> None:
    signer = Signer(KEYS[algorithm])
    verifier = Verifier((signer.public_key(),))
    token = signer.sign(CLAIMS)
    assert verifier.claims(token, 150) == CLAIMS
    assert verifier.key_set()["keys"][0]["alg"] == algorithm
    header, claims, signature = token.split(".")
    other = Signer(KEYS["RS256" if algorithm == "ES256" else "ES256"]).sign(CLAIMS)
    for bad, now in (
        (token, 99),
        (token, 200),
        (f"{header}.{claims}x.{signature}", 150),
        (f"{header}.{claims}.{signature[:-4]}AAAA", 150),
        (f"{header}.{claims}.", 150),
        (f"{header}.{claims}", 150),
        (other, 150),
        ("a.b.c", 150),
        ("", 150),
    ):
        with pytest.raises(InvalidToken):
            verifier.claims(bad, now)


def test_no_algorithm_is_no_signature() -> None:
    import base64

    import orjson

    signer = Signer(KEYS["ES256"])
    verifier = Verifier((signer.public_key(),))
    _, claims, _ = signer.sign(CLAIMS).split(".")
    header = base64.urlsafe_b64encode(orjson.dumps({"alg": "none"})).rstrip(b"=").decode()
    with pytest.raises(InvalidToken):
        verifier.claims(f"{header}.{claims}.", 150)


ACCOUNT = "/api/v1/namespaces/default/serviceaccounts/default"


async def issued(session: Session, *audiences: str) -> str:
    _, answer = await session.call("POST", f"{ACCOUNT}/token", {"spec": {"audiences": audiences}})
    return str(answer["status"]["token"])


async def test_a_review_names_only_audiences_of_the_token(session: Session) -> None:
    async def valid_for(token: str, *audiences: str) -> object:
        review = {"spec": {"token": token, "audiences": audiences}}
        _, answer = await session.call(
            "POST", "/apis/authentication.k8s.io/v1/tokenreviews", review
        )
        return answer["status"].get("audiences")

    assert await valid_for(await issued(session, "a", "b"), "b", "vault") == ["b"]
    assert await valid_for(ALICE, "vault") is None
    assert await valid_for(ALICE)


async def test_a_finalizer_keeps_no_token_alive(server: Apiserver, session: Session) -> None:
    token = await issued(session)
    await session.call("PUT", ACCOUNT, {"metadata": {"name": "default", "finalizers": ["a.org/f"]}})
    await session.call("DELETE", ACCOUNT)
    deleted = parse_time((await session.call("GET", ACCOUNT))[1]["metadata"]["deletionTimestamp"])
    assert await server.core.authenticator.of_token(token, deleted + 59)
    assert not await server.core.authenticator.of_token(token, deleted + 61)
