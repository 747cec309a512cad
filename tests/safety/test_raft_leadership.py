"""How a leader keeps, checks and gives up its office, and how it changes the membership."""

import pytest

from raftkv.raft import messages as m
from raftkv.raft.effects import Role
from raftkv.raft.errors import LearnerBehind, ProposalDropped, QuorumAtRisk, TransferRefused
from raftkv.raft.membership import Change, ChangeKind, decode
from tests.safety.test_raft import LEARNERS, leader, member, stored, tick, turn
from tests.safety.test_raft_replication import (
    PEERS,
    asked_by_read,
    beat,
    caught_up,
    peer,
    propose,
    rejection,
    sent,
)


def heartbeats(node, count, *answers):
    """Return the ticks at which member 2 gets a message."""
    return [n for n in range(1, count + 1) if node.tick() or sent(node, *answers)]


def test_heartbeats_follow_their_interval():
    assert heartbeats(caught_up(heartbeat_ticks=3), 9) == [3, 6, 9]


def idle(ticks=4):
    node = caught_up()
    node.set_idle_ticks(ticks)
    return node


def test_an_idle_leader_sleeps_until_its_next_heartbeat_or_quorum_check():
    node = idle()
    spare = [tick(node, 1) or node.spare_ticks() for _ in range(10)]
    assert spare == [2, 1, 0, 3, 2, 1, 0, 1, 0, 0]
    assert heartbeats(idle(), 12) == [4, 8, 10, 11, 12]
    assert (caught_up().spare_ticks(), idle(1).spare_ticks()) == (0, 0)


def test_an_idle_leader_asks_for_one_answer_in_each_quorum_check():
    node = idle()
    tick(node, 3)
    node.tick()
    assert sent(node) == [(7, [], 7, False)]
    tick(node, 6)
    turn(node, beat(3))
    node.tick()
    kinds = [type(each) for each in turn(node).messages_before_sync]
    assert kinds == [m.Heartbeat, m.AppendEntries, *[m.Heartbeat] * 3]


@pytest.mark.parametrize(
    "event",
    [
        lambda node: node.read_index(1),
        lambda node: node.transfer_leadership(2),
        lambda node: node.report_unreachable(3),
        lambda node: (node.probe(), turn(node), turn(node, stored(2, 8))),
    ],
)
def test_a_leader_with_unfinished_work_is_not_idle(event):
    node = idle()
    assert node.spare_ticks() == 3
    event(node)
    assert node.spare_ticks() == 0


def test_entries_and_reads_replace_the_heartbeats_of_an_idle_leader():
    node = idle()
    tick(node, 2)
    node.probe()
    turn(node)
    turn(node, *(stored(each, 8) for each in PEERS))
    assert node.spare_ticks() == 3
    for read, ticks in ((1, 1), (2, 2)):
        tick(node, ticks)
        assert asked_by_read(node, read) == [*PEERS]
        turn(node, beat(2, read))
        assert node.spare_ticks() == 3


@pytest.mark.parametrize("check_quorum", [False, True])
def test_a_leader_steps_down_after_a_whole_election_timeout_without_a_majority(check_quorum):
    node = leader(check_quorum=check_quorum)
    assert heartbeats(node, 20) == [*range(1, 20 if check_quorum else 21)]
    assert (node.leader, node.term) == (0 if check_quorum else 1, 3)
    assert ("lost contact" in node.election_reason) == check_quorum


@pytest.mark.parametrize("answer", [beat(2), stored(2, 7), rejection(2, 1, 0)])
def test_any_answer_of_a_voter_keeps_its_leader_in_office(answer):
    node = leader()
    tick(node, 21, answer)
    assert node.role is Role.LEADER


def test_only_one_unfinished_write_of_an_election_timeout_counts_as_a_hung_disk():
    node = leader(check_quorum=False)
    for ticks in (9, 9, 10):
        effects = node.take_effects()
        for _ in range(ticks):
            node.tick()
        node.persisted(effects)
        for _ in range(10 if ticks < 10 else 0):
            node.tick()
        assert node.leader == (1 if ticks < 10 else 0)
    assert (len(sent(node)), "hung" in node.election_reason) == (9, True)


def test_a_sole_voter_outlasts_its_hung_disk():
    node = member(voters=(1,))
    node.campaign()
    turn(node)
    node.take_effects()
    for _ in range(11):
        node.tick()
    assert node.role is Role.LEADER


def test_a_handover_ends_after_an_election_timeout_however_often_it_is_requested():
    node = leader()
    with pytest.raises(TransferRefused, match="leads already"):
        node.transfer_leadership(1)
    for successor, first in ((2, [m.TimeoutNow]), (3, []), (2, [m.TimeoutNow])):
        node.transfer_leadership(successor)
        assert sent(node, to=successor) == first
        tick(node, 9, beat(2))
        node.transfer_leadership(successor)
        assert sent(node, stored(2, 7), stored(7, 7), to=successor) == []
        assert node.status().transferee == successor
        tick(node, 1, beat(2))
        assert node.status().transferee == 0


def test_a_removed_leader_hands_over_to_the_most_complete_log_once_its_removal_is_committed():
    node = caught_up()
    propose(node, 1)
    node.propose_membership(Change(ChangeKind.REMOVE, 1, b"context"))
    assert decode(turn(node).entries[1].data) == (((2, 3), LEARNERS), b"context")
    turn(node, stored(2, 8), stored(3, 9))
    assert (node.role, node.status().commit) == (Role.LEADER, 8)
    assert sent(node, stored(2, 9)) == [(9, [], 9, False), m.TimeoutNow]
    assert (node.role, node.leader, "removed" in node.election_reason) == (Role.FOLLOWER, 0, True)


def test_a_removal_can_commit_what_the_remaining_voters_have():
    node = member(voters=(1, 2))
    node.campaign()
    turn(node, m.VoteResponse(1, 2, 3, True))
    turn(node, stored(2, 7))
    propose(node, 1)
    turn(node)
    assert node.propose_membership(Change(ChangeKind.REMOVE, 2)) == (9, 3)
    assert (node.status().commit, [*node.status().progress]) == (8, [*LEARNERS])


@pytest.mark.parametrize("kind", [ChangeKind.ADD_VOTER, ChangeKind.ADD_LEARNER])
def test_a_new_member_counts_as_alive_but_has_stored_nothing(kind):
    node = leader()
    node.propose_membership(Change(kind, 4))
    assert node.status().progress[4] == (0, 9, "probe", True, kind is ChangeKind.ADD_LEARNER)
    assert peer(node, 2)[0] == 7


def test_the_leader_counts_as_alive_only_once_it_has_synced_the_probe():
    node = leader()
    probed, effects = node.probe(), node.take_effects()
    node.step(stored(2, probed))
    with pytest.raises(QuorumAtRisk):
        node.propose_membership(Change(ChangeKind.REMOVE, 9), probed)
    node.persisted(effects)
    node.propose_membership(Change(ChangeKind.REMOVE, 9), probed)


def test_a_promoted_learner_counts_once_and_a_demoted_voter_not_at_all():
    node = caught_up()
    probed = node.probe()
    turn(node)
    turn(node, stored(7, probed))
    for change in (Change(ChangeKind.ADD_VOTER, 7), Change(ChangeKind.DEMOTE, 2)):
        with pytest.raises(QuorumAtRisk):
            node.propose_membership(change, probed)


@pytest.mark.parametrize(
    ("event", "refusal"),
    [
        (lambda node: propose(node, 2), None),
        (lambda node: propose(node, 3), "3 entries behind"),
        (lambda node: node.report_unreachable(7), "not connected"),
        (lambda node: tick(node, 10, beat(2)), "not connected"),
    ],
)
def test_a_learner_is_promoted_only_while_it_keeps_up(event, refusal):
    node, change = caught_up(promotion_lag_max=2), Change(ChangeKind.ADD_VOTER, 7)
    event(node)
    if refusal:
        with pytest.raises(LearnerBehind, match=refusal):
            node.propose_membership(change)
    else:
        node.propose_membership(change)
    assert (7 in node.configuration.voters) == (not refusal)


@pytest.mark.parametrize(("index", "refusal"), [(0, "not started"), (1, "6 entries behind")])
def test_a_learner_that_has_stored_nothing_is_not_promoted(index, refusal):
    node = leader(promotion_lag_max=2)
    node.step(stored(7, index))
    with pytest.raises(LearnerBehind, match=refusal):
        node.propose_membership(Change(ChangeKind.ADD_VOTER, 7))


def led_by_12():
    """Return member 12 as the leader of five voters, all of which have entry 7."""
    node = member(12, (10, 11, 12, 13, 14))
    node.campaign()
    turn(node, m.VoteResponse(12, 10, 3, True), m.VoteResponse(12, 14, 3, True))
    acknowledge(node, 7, 10, 11, 13, 14, *LEARNERS)
    return node


def acknowledge(node, index, *senders):
    turn(node)
    return turn(node, *(stored(each, index)._replace(to=12) for each in senders))


@pytest.mark.parametrize("other", [10, 14])
def test_a_leader_counts_only_itself_as_itself(other):
    node = led_by_12()
    node.read_index(1)
    acknowledge(node, node.probe(), other)
    assert not turn(node, beat(other, 1)._replace(to=12)).reads
    status = node.status()
    assert (status.commit, status.last_index, status.voters) == (7, 8, (10, 11, 12, 13, 14))


def test_no_heartbeat_commits_an_entry_that_only_a_minority_has():
    node = led_by_12()
    acknowledge(node, node.probe(), 10)
    node.read_index(1)
    node.tick()
    messages = [each for each in turn(node).messages_before_sync if each.to == 10]
    assert [each.commit for each in messages] == [7, 7]


@pytest.mark.parametrize("successor", [10, 14])
def test_a_successor_needs_the_uncommitted_entries_too(successor):
    node = led_by_12()
    index = node.probe()
    node.transfer_leadership(successor)
    assert m.TimeoutNow not in sent(node, to=successor)
    assert acknowledge(node, index, successor).messages_before_sync == [(successor, 12, 3)]


def test_a_demoted_leader_accepts_no_writes_and_hands_over_to_a_voter_with_the_whole_log():
    node = led_by_12()
    index, _ = node.propose_membership(Change(ChangeKind.DEMOTE, 12))
    with pytest.raises(ProposalDropped):
        node.probe()
    effects = acknowledge(node, index, 7, 11, 13, 14)
    assert (effects.messages_before_sync[-1], node.role) == ((11, 12, 3), Role.FOLLOWER)


def test_a_leader_is_not_idle_before_its_last_entry_is_committed():
    unsent, unsynced = idle(), member(voters=(1,))
    unsent.probe()
    unsynced.set_idle_ticks(4)
    unsynced.campaign()
    turn(unsynced)
    effects = unsynced.take_effects()
    for each in LEARNERS:
        unsynced.step(stored(each, 7))
    assert (unsent.spare_ticks(), unsynced.spare_ticks()) == (0, 0)
    unsynced.persisted(effects)
    assert unsynced.spare_ticks() == 3


def test_an_overdue_heartbeat_leaves_no_ticks_to_spare():
    node = idle()
    tick(node, 3)
    node.set_idle_ticks(2)
    assert node.spare_ticks() == 0
