"""The gateway reads a value as it is meant, or refuses it."""

import base64
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.etcd.gateway_json import decode


@given(st.binary(max_size=100), st.booleans())
def test_base64_of_every_encoder_is_read(data, padded):
    for encode in (base64.b64encode, base64.urlsafe_b64encode, base64.encodebytes):
        text = encode(data).decode()
        body = json.dumps({"value": text if padded else text.rstrip("=\n")})
        assert decode(MESSAGES["PutRequest"], body.encode())[0].value == data


@pytest.mark.parametrize("number", ["9007199254740993", '"9007199254740993"', "9007199254740993.0"])
def test_numbers_are_not_rounded(number):
    (request,) = decode(MESSAGES["PutRequest"], b'{"lease": %b}' % number.encode())
    assert request.lease == 2**53 + 1


NOT_BASE64 = [
    "192.168.1.5",
    "a b c d",
    "hello",
    "bar",
    "YQ==YQ==",
    "YQ=",
    "=",
    "a+b_",
    "YWJj!",
    "ü",
]
NOT_NUMBERS = ["1.5", "true", '"1_0"', '"٣"', '""', "NaN", "1e999999999", "[1]", str(2**63)]


@pytest.mark.parametrize(
    ("message", "body"),
    [
        *(("Put", json.dumps({"value": text})) for text in NOT_BASE64),
        *(("Put", f'{{"lease": {text}}}') for text in NOT_NUMBERS),
        ("Put", '{"value": 1234}'),
        ("Put", '{"value": 1e10}'),
        ("Put", '{"prev_kv": "false"}'),
        ("Put", '{"key": "YQ==", "key": "Yg=="}'),
        ("Range", '{"range_end": "YQ==", "rangeEnd": "Yg=="}'),
        ("Txn", '{"success": {"request_put": {}}}'),
        ("Txn", '{"success": [{"request_txn": "put"}]}'),
        ("Txn", '{"success": [{"request_txn": []}]}'),
        ("Txn", '{"success": [null]}'),
        ("Txn", '{"success": [{"request_put": {}, "request_range": {}}]}'),
        ("Txn", '{"compare": [{"result": "equal"}]}'),
        ("Txn", '{"success": [{"request_txn": ' * 400 + "{}" + "}]}" * 400),
        ("MemberAdd", '{"peerURLs": ["\\ud800"]}'),
    ],
    ids=lambda value: value[:40],
)
def test_other_values_are_refused(message, body):
    with pytest.raises(GrpcError) as refused:
        decode(MESSAGES[f"{message}Request"], body.encode())
    assert refused.value.status == Status.INVALID_ARGUMENT
