"""Raft's safety rules, each shown with one member and hand-written messages."""

import random

import pytest

from raftkv.raft import messages as m
from raftkv.raft.config import RaftConfig, Restored
from raftkv.raft.effects import Role
from raftkv.raft.errors import ChangeTooEarly, ProposalDropped, TransferRefused
from raftkv.raft.membership import Change, ChangeKind
from raftkv.raft.node import RaftNode

LEARNERS = (7, 8, 9)


def member(own=1, voters=(1, 2, 3), vote=0, **options):
    """Return a follower in term 2. Entry 5 is committed, and entry 6 is not."""
    meta, entries = m.SnapshotMeta(5, 1, voters, LEARNERS), [m.Entry(6, 2, m.NORMAL, b"old")]
    restored = Restored(m.HardState(2, vote, 5), meta, entries, 5)
    config = RaftConfig(**{"id": own, "pre_vote": False, **options})
    return RaftNode(config, restored, (), random.Random(0))


def turn(node, *messages):
    for message in messages:
        node.step(message)
    effects = node.take_effects()
    node.persisted(effects)
    return effects


def stored(sender, index, term=3):
    return m.AppendResponse(1, sender, term, index, False, 0, 0)


def leader(*, established=True):
    """Return the leader of term 3, whose first entry is 7."""
    node = member()
    node.campaign()
    turn(node)
    turn(node, m.VoteResponse(1, 2, 3, True))
    if established:
        turn(node, stored(2, 7))
    return node


def tick(node, count, *messages):
    for _ in range(count):
        node.tick()
        turn(node, *messages)


def test_only_voters_confirm_a_read():
    node = leader()
    node.read_index(1)
    turn(node)
    assert not turn(node, *(m.HeartbeatResponse(1, each, 3, 1) for each in LEARNERS)).reads
    assert turn(node, m.HeartbeatResponse(1, 2, 3, 1)).reads == [(1, 7)]


def test_a_response_to_an_earlier_heartbeat_confirms_no_later_read():
    node = leader()
    for read in (1, 2):
        node.read_index(read)
        turn(node)
    assert turn(node, m.HeartbeatResponse(1, 2, 3, 1)).reads == [(1, 7)]
    assert turn(node, m.Heartbeat(1, 2, 4, 5, 0)).failed_reads == [2]


def test_a_new_leader_serves_no_read_before_its_first_commit():
    node = leader(established=False)
    node.read_index(1)
    turn(node)
    turn(node, stored(2, 7))
    assert turn(node, m.HeartbeatResponse(1, 2, 3, 1)).reads == [(1, 7)]


@pytest.mark.parametrize(
    "responses",
    [[stored(each, 7) for each in LEARNERS], [stored(2, 6)], [stored(2, 7, term=2)]],
    ids=["learners", "entry of an earlier term", "response of an earlier term"],
)
def test_a_commit_needs_a_majority_of_voters_in_the_leaders_term(responses):
    node = leader(established=False)
    turn(node, *responses)
    assert node.status().commit == 5


def test_the_leaders_own_copy_counts_only_after_its_sync():
    node = leader()
    node.propose(b"new")
    effects = node.take_effects()
    node.step(stored(2, 8))
    assert node.status().commit == 7
    node.persisted(effects)
    assert node.status().commit == 8


def test_a_leader_that_hears_only_learners_steps_down():
    node = leader()
    tick(node, 20, *(m.HeartbeatResponse(1, each, 3, 0) for each in LEARNERS))
    assert node.role is Role.FOLLOWER


@pytest.mark.parametrize("senders", [LEARNERS, (2, 2)])
def test_an_election_needs_more_than_half_of_the_voters(senders):
    node = member(voters=(1, 2, 3, 4))
    node.campaign()
    turn(node)
    turn(node, *(m.VoteResponse(1, each, 3, True) for each in senders))
    assert node.role is Role.CANDIDATE


def test_votes_do_not_carry_over_to_the_next_term():
    node = member(voters=(1, 2, 3, 4, 5))
    for voter in (2, 3):
        node.campaign()
        turn(node, m.VoteResponse(1, voter, node.term, True))
    assert node.role is Role.CANDIDATE


def test_a_learner_never_leads():
    node = member(own=7)
    tick(node, 20, m.TimeoutNow(7, 1, 2))
    assert (node.role, node.term) == (Role.FOLLOWER, 2)
    with pytest.raises(TransferRefused):
        leader().transfer_leadership(7)


@pytest.mark.parametrize(
    ("vote", "last", "granted"),
    [(0, (6, 2), True), (0, (5, 2), False), (0, (9, 1), False), (3, (6, 2), False)],
)
def test_a_member_votes_once_durably_and_only_for_a_complete_log(vote, last, granted):
    effects = turn(member(vote=vote), m.RequestVote(1, 2, 2, *last, False))
    assert effects.messages_after_sync == [m.VoteResponse(2, 1, 2, granted)]
    assert (effects.must_sync, effects.messages_before_sync) == (granted, [])


def test_a_candidate_that_loses_keeps_its_vote_for_that_term():
    node = member()
    node.campaign()
    turn(node, m.VoteResponse(1, 2, 3, False), m.VoteResponse(1, 3, 3, False))
    assert (node.role, node.status().vote) == (Role.FOLLOWER, 1)


def test_a_follower_commits_and_acknowledges_only_what_matches_the_leader():
    node = member()
    effects = turn(node, m.AppendEntries(1, 2, 3, 5, 1, 9, True, []))
    assert [each.index for each in effects.messages_after_sync] == [5]
    assert (node.status().commit, node.last_index) == (5, 6)


def test_a_heartbeat_commits_nothing_that_its_receiver_has_not_acknowledged():
    node = leader()
    node.tick()
    sent = [each for each in turn(node).messages_before_sync if type(each) is m.Heartbeat]
    assert [each.commit for each in sent if each.to in (2, 3)] == [7, 0]


@pytest.mark.parametrize(("last", "installs"), [((4, 1), False), ((6, 2), False), ((6, 3), True)])
def test_a_snapshot_replaces_only_a_log_that_lacks_its_last_entry(last, installs):
    node, snapshot = member(), m.Snapshot(m.SnapshotMeta(*last, (1, 2), (3,)), b"")
    assert bool(turn(node, m.InstallSnapshot(1, 2, 3, snapshot)).snapshot) == installs
    assert (node.configuration == ((1, 2), (3,))) == installs


def test_membership_changes_wait_for_the_first_commit_and_for_each_other():
    changing = leader()
    changing.propose_membership(Change(ChangeKind.REMOVE, 8))
    for node in (leader(established=False), changing):
        with pytest.raises(ChangeTooEarly):
            node.propose_membership(Change(ChangeKind.REMOVE, 9))


def test_a_snapshot_holds_the_membership_at_its_own_index():
    node = leader()
    node.applied_to(7)
    node.propose_membership(Change(ChangeKind.REMOVE, 8))
    assert node.snapshot_meta(6) == (6, 2, (1, 2, 3), LEARNERS)


def test_a_handover_pauses_writes_and_waits_for_the_successors_log():
    node = leader()
    node.transfer_leadership(3)
    with pytest.raises(ProposalDropped):
        node.propose(b"new")
    for index in (6, 7):
        sent = turn(node, stored(3, index)).messages_before_sync
        assert (m.TimeoutNow in map(type, sent)) == (index == 7)


@pytest.mark.parametrize(("ticks", "turns"), [(10, [1, 3, 5, 7]), (50, [1, 11, 21, 31])])
@pytest.mark.parametrize("is_closed", [False, True])
def test_campaign_turns_are_a_fifth_of_the_election_timeout_apart(ticks, turns, is_closed):
    def waited(own):
        node = member(own, (1, 2, 3, 4, 5), election_ticks=ticks, campaign_in_turn=True)
        turn(node, m.Heartbeat(own, 1, 2, 5, 0))
        node.report_gone(1) if is_closed else tick(node, ticks)
        return next(count for count in range(1, ticks) if tick(node, 1) or node.term > 2)

    assert sorted(map(waited, (2, 3, 4, 5))) == turns
