import pickle

import pytest

from k8slite.lab.journal import Op
from k8slite.lab.journal.codec import decode, encode
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.secrets.hiding import Passwords

OP = Op(0, 0, 1, "http", "request", "fail")
REPLIES = [Reply(status=302), Reply(grpc_status=0), Reply(Failure.STATUS, 502)]


@pytest.mark.parametrize("reply", [*REPLIES, *map(Reply, Failure)])
def test_a_reply_is_stored_whatever_the_message_says(reply):
    op = OP._replace(error=error_text("connection lost" if reply.failure else "", reply))
    assert decode(encode(op.delivered_to("default/web-0"))).reply == reply
    assert pickle.loads(pickle.dumps(op)).reply == reply


def test_hiding_a_password_keeps_the_reply():
    op = OP._replace(error=error_text("wrong: s3cr3t-w0rd", Reply(Failure.TLS)))
    hidden = Passwords({"password": "s3cr3t-w0rd"}).hide_record(op)
    assert (hidden.error, hidden.failure) == ("wrong: [hidden]", Failure.TLS)


@pytest.mark.parametrize(
    ("error", "reply"),
    [
        ("", Reply()),
        ("status 503", Reply(Failure.STATUS, 503)),
        ("its first pod did not answer", Reply(Failure.REROUTED)),
        ("No route to host", Reply(Failure.OTHER)),
    ],
)
def test_the_reply_in_an_old_journal_comes_from_its_message(error, reply):
    line = encode(OP._replace(error=error))
    assert b"failure" not in line
    assert decode(line).reply == reply


def test_an_unknown_failure_is_accepted_but_a_damaged_status_is_not():
    assert decode(encode(OP).replace(b"}", b',"failure":"new"}')).failure is Failure.OTHER
    with pytest.raises(ValueError, match="status"):
        decode(encode(OP).replace(b"}", b',"status":[]}'))
