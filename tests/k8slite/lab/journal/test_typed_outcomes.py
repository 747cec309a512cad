"""Rewording a message changes no verdict, and older journals are still understood."""

import pytest
import trio

from k8slite.cluster.control_socket import control
from k8slite.lab.faults.injection import Evidence, Injection
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.journal import FaultEvidence, Journal, PodEvent, Probe
from k8slite.lab.journal.causes import reply_to, was_repeated
from k8slite.lab.journal.cluster_records import EventCount
from k8slite.lab.journal.codec import decode, encode
from k8slite.lab.journal.fault_records import InjectorFailed
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.traits import KILLS, FaultTraits
from tests.k8slite.lab.journals import judged

TRAITS = FaultTraits.of(0, 1, KILLS)
OLD_WORDS = FaultEvidence(6, 1, "the injector for pods does not answer")


@pytest.mark.parametrize(
    ("records", "cause"),
    [
        ([TRAITS, InjectorFailed(6, 1, "any words")], "injector"),
        ([TRAITS, OLD_WORDS], None),
        ([OLD_WORDS], "injector"),
    ],
)
def test_only_an_old_journal_shows_an_injector_failure_by_its_words(records, cause):
    assert judged(*records).check("faults").cause == cause


def test_an_injector_failure_survives_the_trip_from_the_supervisor():
    evidence = Evidence(False, "any words", injector_failed=True)
    injection = Injection(id=1, fault=parse_step({"kill": "node-1"}), evidence=evidence)
    assert Injection.from_json(injection.to_json()).evidence == evidence


@pytest.mark.parametrize("kind", [control.Refused, control.Malfunction])
async def test_a_client_can_tell_a_malfunction_from_a_refusal(kind, tmp_path):
    async def handle(request):
        raise kind("any words")

    async with control.listen(tmp_path / "s") as listener, trio.open_nursery() as nursery:
        nursery.start_soon(control.serve, listener, handle)
        with pytest.raises(control.Refused) as raised:
            await control.request(tmp_path / "s", {})
        nursery.cancel_scope.cancel()
    assert raised.type is kind


@pytest.mark.parametrize(
    ("seen", "reply"),
    [
        (error_text("any words", Reply(Failure.TIMEOUT)), Reply(Failure.TIMEOUT)),
        (error_text("no answer from db", Reply(Failure.OTHER)), Reply(Failure.OTHER)),
        ("no answer within 2s", Reply(Failure.TIMEOUT)),
        ("status 503\nbusy", Reply(Failure.STATUS, 503)),
    ],
)
def test_a_probe_keeps_the_kind_of_its_failure(seen, reply):
    assert reply_to(decode(encode(Probe(1, 0, False, seen)))) == reply


def test_the_count_of_an_event_comes_from_its_own_record():
    journal = Journal([EventCount(5, "a/web", "Killing", 3)])
    assert was_repeated(journal, PodEvent(5, "a/web", "Killing", "any words"))
    assert not was_repeated(journal, PodEvent(5, "a/db", "Killing", "killed (3 times)"))
