"""A lease lasts for its TTL after each acknowledged renewal, and not much longer."""

import random
from types import SimpleNamespace

import pytest

from raftkv.errors import LeaderChanged, LeaseNotFound
from raftkv.mvcc.leases import CHECKPOINT_SECONDS as INTERVAL
from raftkv.mvcc.leases import Lessor
from raftkv.mvcc.machine import Machine
from raftkv.server.inbox import Inbox, Proposal, Read
from raftkv.server.leases import IGNORED, LeaseManager
from tests.raftkv.thresholds import shrink

ELECTION = 2
DROPPED = ("error", "ProposalDropped", "")


class Leader:
    """A lease manager whose proposals are appended and committed when the test says so."""

    def __init__(self, *ttls):
        self.now = 1000
        self.machine = Machine()
        self.inbox = Inbox()
        self.log = []
        self.promised = {}
        self.manager = LeaseManager(self.machine, self.inbox, ELECTION)
        self.manager.unapplied = lambda: [proposal.command for proposal in self.log]
        self.manager.promote(self.now)
        for lease, ttl in enumerate(ttls, 1):
            self.ask("lease_grant", lease, ttl)
        self.commit()

    def ask(self, *command):
        self.inbox.propose([Proposal(IGNORED, 0, command)])

    def append(self):
        self.log += self.inbox.proposals
        self.inbox.proposals.clear()
        return [proposal.command for proposal in self.log]

    def tick(self, seconds):
        self.now += seconds
        self.manager.tick(self.now)
        return self.append()

    def commit(self, count=None):
        for _ in self.append()[:count]:
            sender, request, command = self.log.pop(0)
            result, _ = self.machine.execute(command)
            if result[0] != "error":
                if command[0] == "lease_grant":
                    self.promised[command[1]] = self.now + command[2]
                elif command[0] == "lease_revoke":
                    assert self.promised.pop(command[1]) <= self.now or sender is IGNORED
                self.manager.applied(command, self.now)
            sender.reply(request, result)

    def drop(self):
        for _ in self.append():
            sender, request, _ = self.log.pop()
            sender.reply(request, DROPPED)

    def fail_over(self, surviving=0):
        self.manager.demote()
        self.commit(surviving)
        self.drop()
        self.machine = Machine.restore(self.machine.snapshot())
        self.manager.replace_machine(self.machine)
        self.manager.promote(self.now)

    def renew(self, lease):
        """Returns a list, which gets the answer."""
        sent = self.now
        answers = []

        def reply(_, result):
            answers.append(result)
            if result[0] != "error":
                self.promised[lease] = max(self.promised[lease], sent + result[1])

        read = Read(SimpleNamespace(reply=reply), 1, "lease_keep_alive", [lease])
        if result := self.manager.keep_alive(read, sent):
            reply(1, result)
        return answers

    def time_to_live(self, lease, wants_keys=False):
        return self.manager.time_to_live(Read(None, 1, "", [lease, wants_keys]), self.now)[1:]


@pytest.mark.parametrize("seed", range(10))
def test_no_order_of_renewals_commits_and_failovers_shortens_a_lease(seed, monkeypatch):
    shrink(monkeypatch, expiry_batch=1, entry_commands=2)
    rng = random.Random(seed)
    leader = Leader()
    for _ in range(500):
        lease = rng.randint(1, 3)
        match rng.choices(["tick", "commit", "renew", "replace", "fail"], [5, 3, 3, 1, 1])[0]:
            case "tick":
                leader.tick(rng.choice([0.5, INTERVAL / 2, INTERVAL]))
            case "commit":
                leader.commit(rng.randint(1, 4))
            case "renew":
                try:
                    leader.renew(lease)
                except LeaseNotFound:
                    assert leader.promised.get(lease, 0) <= leader.now
            case "replace":
                leader.ask("lease_revoke", lease)
                leader.ask("lease_grant", lease, INTERVAL * (2 * lease - 1))
            case "fail":
                leader.fail_over(rng.randrange(3))
    for _ in range(6):
        leader.commit()
        leader.tick(6 * INTERVAL)
    assert len(leader.machine.leases) == 0


@pytest.mark.parametrize("is_applied", [False, True])
@pytest.mark.parametrize("is_dropped", [False, True])
def test_a_renewal_is_answered_only_after_its_checkpoint_is_reset(is_applied, is_dropped):
    leader = Leader(9 * INTERVAL)
    leader.tick(INTERVAL)
    leader.commit(int(is_applied))
    answers = leader.renew(1)
    assert answers == []
    if is_dropped:
        leader.drop()
        assert answers == [DROPPED]
    else:
        leader.commit()
        assert answers == leader.renew(1) == [[1, 9 * INTERVAL]]
        leader.fail_over()
        assert leader.time_to_live(1)[0] == 9 * INTERVAL + ELECTION


def test_a_new_leader_continues_from_the_last_checkpoint():
    leader = Leader(3 * INTERVAL + 1)
    for left in (2 * INTERVAL + 1, INTERVAL + 1, 1):
        assert leader.tick(INTERVAL - 1) == []
        assert leader.tick(1) == [("lease_checkpoint", 1, left)]
        leader.commit()
    leader.manager.demote()
    assert (leader.tick(9999), leader.time_to_live(1)[0]) == ([], 1)
    with pytest.raises(LeaderChanged):
        leader.renew(1)
    leader.fail_over()
    assert leader.tick(ELECTION + 0.5) == []
    assert leader.tick(0.5) == [("lease_revoke", 1)]


def test_revoked_and_renewed_leases_do_not_delay_the_checkpoints_of_others(monkeypatch):
    shrink(monkeypatch, entry_commands=1)
    leader = Leader(*[3 * INTERVAL] * 4)
    leader.ask("lease_revoke", 1)
    leader.commit()
    leader.tick(7)
    leader.renew(2)
    for seconds, lease in ((INTERVAL - 6.5, 3), (0, 4), (6.5, 2)):
        assert leader.tick(seconds) == [("lease_checkpoint", lease, 2 * INTERVAL)]
        leader.commit()


def test_revoked_and_renewed_leases_do_not_delay_the_expiry_of_others():
    leader = Leader(10, 10, 10)
    leader.ask("lease_revoke", 1)
    leader.commit()
    leader.tick(9)
    leader.renew(2)
    for seconds, lease in ((1, 3), (9, 2)):
        assert leader.tick(seconds) == [("lease_revoke", lease)]
        with pytest.raises(LeaseNotFound):
            leader.renew(lease)
        leader.drop()
        assert leader.tick(0) == [("lease_revoke", lease)]
        leader.commit()


def test_expired_leases_are_revoked_batch_by_batch_and_cannot_be_renewed_meanwhile(monkeypatch):
    shrink(monkeypatch, expiry_batch=2)
    leader = Leader(*[10] * 4)
    for key in (b"a", b"b"):
        leader.machine.execute(["put", key, b"", 1, False])
    leader.tick(11)
    for batch in ([1], [2, 3], [4]):
        assert leader.append() == leader.tick(0) == [("lease_revoke", lease) for lease in batch]
        with pytest.raises(LeaseNotFound):
            leader.renew(4)
        leader.commit()


def test_slow_commits_do_not_slow_down_expiry(monkeypatch):
    shrink(monkeypatch, expiry_batch=1)
    leader = Leader(*[10] * 6)
    assert len(leader.tick(11)) == 1
    leader.ask("lease_grant", 9, 60)
    leader.log[:0] = [leader.inbox.proposals.pop()]
    leader.commit(1)
    leader.tick(1)
    leader.commit()
    assert len(leader.append()) == 5


def test_time_to_live_is_rounded_up_and_a_renewal_never_lowers_it():
    leader = Leader(10)
    for key in (b"b", b"a"):
        leader.machine.execute(["put", key, b"", 1, False])
    leader.fail_over()
    leader.tick(0.75)
    leader.renew(1)
    assert leader.time_to_live(1, wants_keys=True) == [10 + ELECTION, 10, [b"a", b"b"]]
    leader.tick(99)
    assert leader.time_to_live(1) == [0, 10, []]
    leader.commit()
    assert leader.time_to_live(1) == [-1, 0, []]


def test_a_follower_proposes_nothing():
    member = Leader(10)
    member.manager.demote()
    member.ask("lease_grant", 2, 2 * INTERVAL)
    member.commit()
    assert member.tick(INTERVAL) == member.tick(9 * INTERVAL) == []


def test_a_member_that_has_never_led_renews_nothing():
    manager = LeaseManager(Leader(10).machine, Inbox(), ELECTION)
    manager.applied(("lease_grant", 1, 10), 0)
    with pytest.raises(LeaderChanged):
        manager.keep_alive(Read(None, 1, "lease_keep_alive", [1]), 0)


def test_a_new_lessor_has_no_work():
    lessor = Lessor(Leader(10).machine.leases)
    assert (lessor.is_leading, lessor.is_revoking, lessor.remaining(1, 99)) == (False, False, 10)
    assert lessor.due(9 * INTERVAL) == lessor.checkpoints(9 * INTERVAL) == []


def test_a_new_term_forgets_the_revocations_and_checkpoints_of_the_last():
    lessor = Lessor(Leader(10, 3 * INTERVAL).machine.leases)
    lessor.promote(0)
    assert (lessor.due(10), lessor.is_revoking) == ([1], True)
    lessor.promote(10)
    lessor.revoke_failed(1, 10)
    assert (lessor.due(11), lessor.renew(1, 11)) == ([], 10)
    assert lessor.checkpoints(10 + INTERVAL) == [(2, 2 * INTERVAL)]


def test_an_expired_lease_gets_no_checkpoint_which_would_restore_its_ttl():
    lessor = Lessor(Leader(2 * INTERVAL).machine.leases)
    lessor.promote(0)
    assert lessor.checkpoints(2 * INTERVAL) == []


def test_a_reused_id_expires_once():
    leader = Leader(10)
    leader.ask("lease_revoke", 1)
    leader.ask("lease_grant", 1, 10)
    leader.commit()
    assert leader.tick(10) == [("lease_revoke", 1)]
