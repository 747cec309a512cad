"""Spliced responses of transactions equal those that protobuf encodes."""

import random

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.protocol import Parts
from raftkv.etcd import translate
from raftkv.etcd.txn_calls import encode_response


def test_a_spliced_response_has_the_bytes_of_the_message():
    rng = random.Random(0)
    spliced = set()
    for _ in range(500):
        revision = rng.getrandbits(rng.randint(1, 63)) or 1
        succeeded = rng.random() < 0.5
        pair = [b"k", b"v", 1, 1, 1, 0]
        kinds = [
            *[("request_put", [revision, None])] * 8,
            ("request_put", [revision, pair]),
            ("request_delete_range", [revision, 0, []]),
            ("request_range", [[pair], 1, False, revision]),
        ]
        parts = rng.choices(kinds, k=rng.randint(0, 4))
        branch = {"success" if succeeded else "failure": [{kind: {}} for kind, _ in parts]}
        header = MESSAGES["ResponseHeader"](
            cluster_id=rng.getrandbits(64), member_id=rng.getrandbits(64), revision=revision
        )
        result = [revision, succeeded, [row for _, row in parts]]
        arguments = MESSAGES["TxnRequest"](**branch), result, header
        response = encode_response(*arguments)
        expected = translate.txn_response(*arguments)
        assert response.SerializeToString() == expected.SerializeToString()
        spliced.add(isinstance(response, Parts))
    assert spliced == {True, False}
