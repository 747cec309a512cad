"""Raft's safety rules, each shown with one member and hand-written messages."""

import random

import pytest

from raftkv.raft import messages as m
from raftkv.raft.config import RaftConfig, Restored
from raftkv.raft.effects import Role
from raftkv.raft.errors import (
    ChangeRefused,
    ChangeTooEarly,
    LearnerBehind,
    NotLeader,
    ProposalDropped,
    QuorumAtRisk,
    TransferRefused,
)
from raftkv.raft.membership import Change, ChangeKind, Configuration, changed, encode
from raftkv.raft.node import RaftNode

LEARNERS = (7, 8, 9)


def member(own=1, voters=(1, 2, 3), vote=0, rng=None, **options):
    """Return a follower in term 2. Entry 5 is committed, and entry 6 is not."""
    meta, entries = m.SnapshotMeta(5, 1, voters, LEARNERS), [m.Entry(6, 2, m.NORMAL, b"old")]
    restored = Restored(m.HardState(2, vote, 5), meta, entries, 5)
    config = RaftConfig(**{"id": own, "pre_vote": False, **options})
    return RaftNode(config, restored, (), rng or random.Random(0))


def turn(node, *messages):
    for message in messages:
        node.step(message)
    effects = node.take_effects()
    node.persisted(effects)
    return effects


def stored(sender, index, term=3):
    return m.AppendResponse(1, sender, term, index, False, 0, 0)


def leader(*, established=True, **options):
    """Return the leader of term 3, whose first entry is 7."""
    node = member(**options)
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


def snapshot_message(index, term=3, voters=(1, 2, 3)):
    return m.InstallSnapshot(1, 2, term, m.Snapshot(m.SnapshotMeta(index, term, voters, ()), b""))


def append(previous, previous_term, *entries, term=3, commit=5):
    return m.AppendEntries(1, 2, term, previous, previous_term, commit, True, list(entries))


def change_at(index, voters, term=3):
    return m.Entry(index, term, m.MEMBERSHIP, encode(Configuration(voters)))


def test_a_candidates_own_vote_counts_only_once_it_is_durable_for_that_term():
    node = member()
    node.campaign()
    earlier = node.take_effects()
    node.campaign()
    node.step(m.VoteResponse(1, 2, 4, True))
    node.persisted(earlier)
    assert node.role is Role.CANDIDATE
    effects = turn(node)
    assert (node.role, effects.must_sync, effects.messages_before_sync) == (Role.LEADER, True, [])


def test_a_new_term_is_synced_before_any_response_and_frees_the_vote():
    effects = turn(member(vote=3), m.RequestVote(1, 2, 3, 0, 0, False))
    assert (effects.hard_state, effects.must_sync) == ((3, 0, 5), True)


def test_a_crash_before_the_hard_state_was_written_restores_the_logs_term_without_a_vote():
    restored = Restored(m.HardState(1, 3, 0), None, [change_at(1, (1, 2, 3), term=2)])
    node = RaftNode(RaftConfig(id=1), restored, (1,), random.Random(0))
    assert (node.term, node.status().vote, node.configuration.voters) == (2, 0, (1, 2, 3))


def test_the_stored_commit_index_never_exceeds_the_synced_log():
    node = member()
    assert turn(node, append(6, 2, m.Entry(7, 3, 0, b"x"), commit=7)).hard_state.commit == 6
    assert turn(node).hard_state.commit == 7


@pytest.mark.parametrize("message", [append(5, 1, m.Entry(6, 3, 0, b"x")), snapshot_message(9)])
def test_a_sync_does_not_count_for_entries_that_were_replaced_meanwhile(message):
    node = member()
    node.step(append(6, 2, m.Entry(7, 2, 0, b"x"), term=2))
    effects = node.take_effects()
    node.step(message)
    node.persisted(effects)
    assert node.status().stable_index == 5
    assert turn(node).must_sync


def test_a_member_neither_applies_nor_campaigns_until_its_newest_snapshot_is_saved():
    node = member()
    node.step(snapshot_message(8))
    first = node.take_effects()
    for message in (snapshot_message(9), append(9, 3, m.Entry(10, 3, 0, b"x"), commit=10)):
        node.step(message)
    node.persisted(first)
    node.campaign()
    assert (node.role, node.take_committed(), turn(node).committed) == (Role.FOLLOWER, [], [])
    node.campaign()
    assert (node.role, [e.index for e in turn(node).committed]) == (Role.CANDIDATE, [10])


def test_acknowledgements_of_different_terms_are_never_merged():
    first = append(6, 2, m.Entry(7, 2, 0, b"x"), term=2)
    sent = turn(member(), first, append(5, 1)).messages_after_sync
    assert [(each.term, each.index) for each in sent] == [(2, 7), (3, 5)]


@pytest.mark.parametrize(
    ("message", "acknowledged"), [(append(3, 1), 5), (snapshot_message(4), 5), (append(6, 3), None)]
)
def test_a_stale_message_never_acknowledges_an_unmatched_entry(message, acknowledged):
    (response,) = turn(member(), message).messages_after_sync
    assert (None if response.rejected else response.index) == acknowledged


def test_a_delayed_shorter_append_truncates_nothing():
    node, entries = member(), [m.Entry(index, 3, 0, b"x") for index in (7, 8)]
    turn(node, append(6, 2, *entries), append(6, 2, entries[0]))
    assert node.last_index == 8


def test_a_read_round_commits_nothing_that_its_receiver_has_not_acknowledged():
    node = leader()
    node.read_index(1)
    sent = [each for each in turn(node).messages_before_sync if type(each) is m.Heartbeat]
    assert [(each.to, each.commit) for each in sent] == [(2, 7), (3, 0)]


def test_a_sole_voter_reads_at_once_but_a_leader_that_leaves_needs_the_remaining_voter():
    node = member(voters=(1, 2))
    node.campaign()
    turn(node, m.VoteResponse(1, 2, 3, True))
    turn(node, stored(2, 7))
    node.propose_membership(Change(ChangeKind.REMOVE, 1))
    node.read_index(1)
    assert (turn(node).reads, node.status().commit) == ([], 7)
    with pytest.raises(ProposalDropped):
        node.propose(b"new")
    assert turn(node, stored(2, 8)).failed_reads == [1]
    assert node.role is Role.FOLLOWER
    alone = member(voters=(1,))
    alone.campaign()
    turn(alone)
    alone.read_index(1)
    assert [turn(alone).reads, turn(alone).reads] == [[], [(1, 7)]]


@pytest.mark.parametrize("established", [False, True])
def test_a_deposed_leader_fails_its_reads_once_and_accepts_nothing(established):
    node = leader(established=established)
    node.read_index(1)
    turn(node)
    assert turn(node, m.AppendResponse(1, 2, 4, 0, True, 0, 0)).failed_reads == [1]
    for call, argument in (
        (node.read_index, 2),
        (node.propose, b"x"),
        (node.transfer_leadership, 2),
    ):
        with pytest.raises(NotLeader):
            call(argument)
    with pytest.raises(NotLeader):
        node.propose_membership(Change(ChangeKind.REMOVE, 9))
    node.campaign()
    turn(node, m.VoteResponse(1, 2, 5, True))
    turn(node, stored(2, 8, term=5))
    node.read_index(3)
    turn(node)
    assert turn(node, m.HeartbeatResponse(1, 2, 5, 1 + established)).reads == [(3, 8)]


def test_a_reelected_leader_forgets_what_its_followers_had_stored():
    node = leader()
    turn(node, m.AppendResponse(1, 2, 4, 0, True, 0, 0))
    node.campaign()
    turn(node, m.VoteResponse(1, 3, 5, True))
    assert {peer[0] for peer in node.status().progress.values()} == {0}


def test_a_truncated_membership_change_is_undone():
    node = member()
    turn(node, append(6, 2, change_at(7, (1, 2), term=2), term=2))
    assert node.configuration.voters == (1, 2)
    turn(node, append(6, 2, m.Entry(7, 3, 0, b"x")))
    assert node.configuration == ((1, 2, 3), LEARNERS)


@pytest.mark.parametrize(("commit", "role"), [(6, Role.CANDIDATE), (7, Role.FOLLOWER)])
def test_a_removed_voter_campaigns_only_until_its_removal_is_committed(commit, role):
    node = member()
    turn(node, append(6, 2, change_at(7, (2, 3)), commit=commit))
    node.campaign()
    turn(node, m.VoteResponse(1, 2, node.term, True))
    assert node.role is role


def test_a_membership_change_needs_a_live_majority_and_a_learner_that_has_caught_up():
    node = leader()
    probed = node.probe()
    turn(node, stored(3, 7), stored(7, 7), stored(2, 8))
    with pytest.raises(QuorumAtRisk):
        node.propose_membership(Change(ChangeKind.REMOVE, 2), probed)
    for learner, probe in ((7, probed), (8, 0)):
        with pytest.raises(LearnerBehind):
            node.propose_membership(Change(ChangeKind.ADD_VOTER, learner), probe)
    turn(node, stored(7, 8))
    node.propose_membership(Change(ChangeKind.ADD_VOTER, 7), probed)
    turn(node, stored(2, 9))
    assert node.status().commit == 8  # Two of four voters are no majority.


@pytest.mark.parametrize(
    ("kind", "refused"),
    [("ADD_LEARNER", [0, 1, 2]), ("ADD_VOTER", [-1, 1]), ("REMOVE", [1, 3]), ("DEMOTE", [1, 2, 3])],
)
def test_a_change_must_fit_the_membership_and_leave_a_voter(kind, refused):
    for target in refused:
        with pytest.raises(ChangeRefused):
            changed(Configuration((1,), (2,)), Change(ChangeKind[kind], target))


def test_a_pre_vote_changes_no_state_and_counts_only_for_its_term():
    node = member(pre_vote=True)
    effects = turn(node, m.RequestPreVote(1, 2, 9, 6, 2), m.RequestPreVote(1, 3, 9, 5, 2))
    assert [each[2:] for each in effects.messages_after_sync] == [(9, True), (2, False)]
    node.campaign()
    turn(node, m.PreVoteResponse(1, 2, 2, True), m.PreVoteResponse(1, 3, 4, True))
    assert (node.role, node.term, node.status().vote) == (Role.PRE_CANDIDATE, 2, 0)


@pytest.mark.parametrize(("term", "transfer"), [(2, True), (3, False), (3, True)])
def test_a_follower_of_a_live_leader_votes_only_in_a_handover(term, transfer):
    node = member()
    turn(node, m.Heartbeat(1, 2, 2, 5, 0), m.RequestVote(1, 3, term, 6, 2, transfer))
    assert node.status().vote == (3 if (term, transfer) == (3, True) else 0)


def test_a_leader_whose_disk_hangs_steps_down():
    node = leader()
    node.propose(b"new")
    node.take_effects()
    for _ in range(10):
        assert node.role is Role.LEADER
        node.step(m.HeartbeatResponse(1, 2, 3, 0))
        node.tick()
    assert node.role is Role.FOLLOWER


@pytest.mark.parametrize(("vote", "granted"), [(0, True), (2, True), (1, False), (3, False)])
def test_a_pre_vote_for_the_current_term_predicts_the_vote(vote, granted):
    (response,) = turn(member(vote=vote), m.RequestPreVote(1, 2, 2, 6, 2)).messages_after_sync
    assert response.granted == granted


def test_a_follower_without_a_turn_does_not_share_the_first_one():
    def campaigns_first(own):
        node = member(own, (1, 2, 3, 4, 5, 6), election_ticks=4, campaign_in_turn=True)
        node._core.election_timeout = 7
        turn(node, m.Heartbeat(own, 1, 2, 5, 0))
        tick(node, 5)
        return node.term > 2

    assert sum(map(campaigns_first, range(2, 7))) == 1


def test_an_idle_follower_sleeps_only_until_a_heartbeat_is_overdue():
    node = member()
    node.set_idle_ticks(3)
    assert node.spare_ticks() == 0
    turn(node, m.Heartbeat(1, 2, 2, 5, 0))
    assert [tick(node, 1) or node.spare_ticks() for _ in range(5)] == [3, 2, 1, 0, 0]


def test_compacted_entries_do_not_count_towards_the_size_of_the_log():
    assert [leader().log_bytes(until) for until in (4, 5, 6)] == [0, 0, 3]
