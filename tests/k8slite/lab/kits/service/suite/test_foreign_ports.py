"""`chaos service` on a port that does not speak HTTP."""

import pytest
import trio

from k8slite.cluster.settings.timings import Timings
from k8slite.grammar.fields import Invalid
from k8slite.lab.kits.service.suite.foreign_ports import foreign_text
from k8slite.lab.kits.service.suite.survey import ATTEMPTS, Survey
from k8slite.lab.objects.templates import templates_in
from k8slite.lab.workloads import NotReady
from tests.k8slite.lab.workloads.test_http import Server


class Broker(Server):
    def __init__(self, nursery, reply):
        super().__init__(nursery)
        self.reply = reply

    async def serve(self, stream):
        async with stream:
            try:
                await stream.receive_some()
                await stream.send_all(self.reply)
            except trio.BrokenResourceError:
                pass


def survey_of(**container):
    survey = Survey({"service": "mq"}, (), Timings())
    spec = {"containers": [{"name": "mq", **container}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "mq"}, "spec": spec}
    survey._workloads = templates_in([pod])
    return survey


@pytest.mark.parametrize("reply", [b'INFO {"proto":1}\r\n', b"AMQP\x00\x00\x09\x01"])
async def test_a_foreign_reply_ends_the_wait_at_once(nursery, autojump_clock, reply):
    words = rf"does not speak HTTP, but answers '{reply[:4].decode()}.*`k8slite chaos database`"
    with pytest.raises(Invalid, match=words):
        await survey_of()._try_request({}, None, Broker(nursery, reply))


@pytest.mark.parametrize(("probes", "last"), [({}, NotReady), ({"readinessProbe": {}}, Invalid)])
async def test_a_port_that_hangs_up_is_refused_only_if_its_pods_have_proved_ready(
    nursery, autojump_clock, probes, last
):
    survey = survey_of(**probes)
    for _ in range(ATTEMPTS - 1):
        with pytest.raises(NotReady):
            await survey._try_request({}, None, Broker(nursery, b""))
    with pytest.raises(last, match=r"does not speak HTTP.*`k8slite chaos database`"):
        await survey._try_request({}, None, Broker(nursery, b""))


@pytest.mark.parametrize(
    "reply", [b"HTTP/1.1 400 Bad", b"\x15\x03\x01\x00\x02", b"\x00\x00\x06\x04\x00\x00"]
)
def test_http_and_tls_are_not_foreign(reply):
    assert foreign_text(reply) == ""
