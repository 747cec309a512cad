"""Who campaigns when, who gets a vote, and what a member does with messages of other terms."""

from types import SimpleNamespace

import pytest

from raftkv.raft import messages as m
from raftkv.raft.config import RaftConfig, Restored
from raftkv.raft.effects import Role
from raftkv.raft.errors import NotLeader
from raftkv.raft.node import RaftNode
from tests.safety.test_raft import append, change_at, leader, member, snapshot_message, tick, turn

EARLIEST, LATEST = SimpleNamespace(randint=min), SimpleNamespace(randint=max)
ROLES = [*Role]
FIVE = (1, 2, 3, 4, 5)


def in_role(role, **options):
    """Return member 1 in term 3, with nothing left to do."""
    if role is Role.LEADER:
        return leader(**options)
    node = member(pre_vote=role is Role.PRE_CANDIDATE, **options)
    if role is not Role.CANDIDATE:
        turn(node, m.VoteResponse(1, 2, 3, False))
    if role is not Role.FOLLOWER:
        node.campaign()
    turn(node)
    assert (node.role, node.term) == (role, 3)
    return node


def campaigns(node, count=1):
    """Return how many ticks pass before each of the next campaigns."""

    def is_asking():
        node.tick()
        return turn(node).messages_after_sync

    return [next(ticks for ticks in range(1, 99) if is_asking()) for _ in range(count)]


def new_member(own=1, voters=(1, 2, 3), rng=EARLIEST, **options):
    return RaftNode(RaftConfig(id=own, **options), Restored(), voters, rng)


@pytest.mark.parametrize(("rng", "ticks"), [(EARLIEST, 10), (LATEST, 19)])
def test_a_campaign_begins_after_one_to_two_election_timeouts(rng, ticks):
    unguarded = member(rng=rng, pre_vote=True, check_quorum=False)
    for node in (member(rng=rng), new_member(rng=rng), unguarded):
        assert campaigns(node, 2) == [ticks, ticks]


def test_each_term_draws_a_new_election_timeout():
    draws = iter([11, 17, 12, 10])
    node = member(rng=SimpleNamespace(randint=lambda *_: next(draws)))
    assert campaigns(node, 3) == [11, 17, 12]


def test_a_requested_pre_vote_restarts_the_election_timer():
    node = new_member()
    tick(node, 5)
    node.campaign()
    turn(node)
    assert campaigns(node) == [10]


@pytest.mark.parametrize(("rng", "first", "usual"), [(EARLIEST, 1, 10), (LATEST, 10, 19)])
@pytest.mark.parametrize("term", [2, 3])
def test_a_restarted_member_hurries_only_until_it_knows_a_leader(rng, first, usual, term):
    asking, waiting = member(rng=rng, pre_vote=True), member(rng=rng, pre_vote=True)
    assert campaigns(asking, 3) == [first, 2, 2]
    turn(asking, m.PreVoteResponse(1, 2, 2, False), m.PreVoteResponse(1, 3, 2, False))
    assert (asking.role, asking.leader, campaigns(asking, 2)) == (Role.FOLLOWER, 0, [usual, 2])
    for node in (asking, waiting):
        turn(node, m.Heartbeat(1, 2, term, 5, 0))
        assert (campaigns(node, 2), node.leader) == ([usual, usual], 0)


def test_a_member_that_campaigns_at_its_start_hurries_only_until_it_has_led():
    node = new_member(campaign_at_start=True)
    assert (len(turn(node).messages_after_sync), campaigns(node, 2)) == (2, [2, 2])
    turn(node, m.PreVoteResponse(1, 2, 2, True))
    turn(node, m.VoteResponse(1, 2, 2, True))
    assert (node.role, node.leader) == (Role.LEADER, 1)
    turn(node, m.VoteResponse(1, 3, 3, False))
    assert campaigns(node, 2) == [10, 10]


@pytest.mark.parametrize(
    ("rng", "gone", "silence", "ticks"),
    [
        (EARLIEST, 2, 0, 1),
        (LATEST, 2, 0, 3),
        (LATEST, 2, 18, 1),
        (LATEST, 3, 0, 19),
        (LATEST, 1, 0, 19),
    ],
)
def test_only_a_closed_connection_to_the_leader_hastens_an_election(rng, gone, silence, ticks):
    node = member(rng=rng)
    turn(node, m.Heartbeat(1, 2, 2, 5, 0))
    tick(node, silence)
    node.report_gone(gone)
    assert (node.leader, campaigns(node)) == (0 if gone == 2 else 2, [ticks])


def test_a_member_that_follows_nobody_has_no_leader_to_forget():
    node, follower = leader(), member(rng=LATEST)
    node.report_gone(1)
    follower.report_gone(0)
    assert (node.leader, campaigns(follower)) == (1, [19])


@pytest.mark.parametrize(("term", "delays"), [(2, [5, 7, 1, 3]), (3, [7, 1, 3, 5])])
@pytest.mark.parametrize("ticks", [7, 8, 14])
def test_campaign_turns_rotate_with_the_term_and_fit_into_an_election_timeout(term, delays, ticks):
    for own, delay in zip((2, 3, 4, 5), delays, strict=True):
        silent, closed = (
            member(own, FIVE, rng=EARLIEST, election_ticks=ticks, campaign_in_turn=True)
            for _ in range(2)
        )
        for node in (silent, closed):
            turn(node, m.Heartbeat(own, 1, term, 5, 0))
        closed.report_gone(1)
        assert campaigns(silent, 2) == [ticks + delay % ticks, ticks]
        assert campaigns(closed) == [delay]


def test_a_learner_has_no_campaign_turn():
    node = member(7, campaign_in_turn=True)
    turn(node, m.Heartbeat(7, 1, 2, 5, 0))
    tick(node, 20)
    assert (node.role, node.leader, "silent" in node.election_reason) == (Role.FOLLOWER, 1, False)


def test_a_candidate_shows_its_log_to_the_other_voters_and_asks_before_it_raises_its_term():
    node = member(2, pre_vote=True)
    node.campaign()
    assert turn(node).messages_after_sync == [m.RequestPreVote(to, 2, 3, 6, 2) for to in (1, 3)]
    asked = turn(node, m.PreVoteResponse(2, 1, 3, True)).messages_after_sync
    assert asked == [m.RequestVote(to, 2, 3, 6, 2, False) for to in (1, 3)]
    node.campaign()
    assert (node.role, node.term) == (Role.PRE_CANDIDATE, 3)


def test_a_sole_voter_needs_no_other_pre_vote():
    node = member(voters=(1,), pre_vote=True)
    node.campaign()
    turn(node)
    assert (node.role, node.term) == (Role.LEADER, 3)


@pytest.mark.parametrize("role", ROLES)
def test_a_handover_skips_the_pre_vote_but_repeats_no_campaign(role):
    asked = turn(in_role(role), m.TimeoutNow(1, 2, 3)).messages_after_sync
    is_waiting = role in (Role.FOLLOWER, Role.PRE_CANDIDATE)
    assert asked == [m.RequestVote(to, 1, 4, 6, 2, True) for to in (2, 3) if is_waiting]


def test_a_leader_does_not_campaign():
    node = leader()
    node.campaign()
    assert (node.role, node.term, node.has_effects()) == (Role.LEADER, 3, False)


@pytest.mark.parametrize(
    ("role", "refusal", "grant"),
    [
        (Role.CANDIDATE, m.VoteResponse(1, 2, 3, False), m.VoteResponse(1, 2, 3, True)),
        (Role.PRE_CANDIDATE, m.PreVoteResponse(1, 2, 3, False), m.PreVoteResponse(1, 2, 4, True)),
    ],
)
def test_only_a_voters_first_answer_counts_and_a_majority_of_refusals_ends_a_campaign(
    role, refusal, grant
):
    node = in_role(role)
    turn(node, refusal, grant)
    assert node.role is role
    turn(node, refusal._replace(sender=3))
    assert (node.role, node.term, node.leader) == (Role.FOLLOWER, 3, 0)


def test_a_pre_vote_is_never_counted_as_a_vote():
    node = in_role(Role.CANDIDATE)
    turn(node, m.PreVoteResponse(1, 2, 3, True), m.PreVoteResponse(1, 3, 4, True))
    assert (node.role, node.term) == (Role.CANDIDATE, 3)


FROM_LEADER = [append(6, 2), m.Heartbeat(1, 2, 3, 5, 4), snapshot_message(6)]


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("term", [3, 4])
def test_every_message_of_a_leader_is_followed_and_answered_unless_it_is_a_rival(role, term):
    for message in FROM_LEADER:
        node = in_role(role, rng=EARLIEST)
        tick(node, 1)
        if role is Role.LEADER and term == 3:
            with pytest.raises(AssertionError, match="a second leader"):
                node.step(message)
            continue
        effects = turn(node, message._replace(term=term))
        is_heartbeat = type(message) is m.Heartbeat
        last = node.last_index
        answer = (2, 1, term, 4) if is_heartbeat else (2, 1, term, last, False, 0, 0)
        assert [*effects.messages_before_sync, *effects.messages_after_sync] == [answer]
        assert (node.role, node.term, node.leader) == (Role.FOLLOWER, term, 2)
        with pytest.raises(NotLeader, match="known leader: 2"):
            node.probe()
        assert campaigns(node) == [10]


@pytest.mark.parametrize("role", ROLES)
def test_a_request_of_an_older_term_is_refused_with_the_current_term(role):
    node = in_role(role)
    old = [each._replace(term=2) for each in FROM_LEADER]
    old += [m.RequestVote(1, 2, 2, 9, 9, True), m.RequestPreVote(1, 2, 2, 9, 9)]
    answers = turn(node, *old, m.TimeoutNow(1, 2, 2), m.VoteResponse(1, 2, 2, True))
    assert answers.messages_after_sync == [(2, 1, 3, 0, True, 0, 0)] * 3 + [(2, 1, 3, False)] * 2
    assert [*map(type, answers.messages_after_sync[3:])] == [m.VoteResponse, m.PreVoteResponse]
    assert (node.role, answers.hard_state) == (role, None)


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("kind", [m.VoteResponse, m.PreVoteResponse, m.HeartbeatResponse])
def test_any_answer_of_a_newer_term_ends_a_role_but_names_no_leader(role, kind):
    node = in_role(role)
    assert turn(node, kind(1, 2, 5, False)).hard_state[:2] == (5, 0)
    assert (node.role, node.leader, node.status().progress) == (Role.FOLLOWER, 0, {})


@pytest.mark.parametrize("role", ROLES)
def test_a_candidate_or_leader_has_no_vote_left_in_its_term(role):
    requests = m.RequestPreVote(1, 2, 3, 9, 3), m.RequestVote(1, 2, 3, 9, 3, False)
    answers = turn(in_role(role), *requests).messages_after_sync
    assert answers == [(2, 1, 3, role in (Role.FOLLOWER, Role.PRE_CANDIDATE))] * 2


@pytest.mark.parametrize("vote", [0, 1, 2, 3])
@pytest.mark.parametrize("knows_leader", [False, True])
def test_a_vote_is_repeated_for_the_same_candidate_and_not_given_once_a_term_has_a_leader(
    vote, knows_leader
):
    node = member(4, FIVE, vote, rng=EARLIEST)
    if knows_leader:
        turn(node, m.Heartbeat(4, 1, 2, 5, 0))
    tick(node, 4)
    effects = turn(node, m.RequestPreVote(4, 2, 2, 6, 2), m.RequestVote(4, 2, 2, 6, 2, False))
    granted = vote == 2 or (vote == 0 and not knows_leader)
    assert effects.messages_after_sync == [(2, 4, 2, granted)] * 2
    assert (node.status().vote, campaigns(node)) == (2 if granted else vote, [10 if granted else 6])


@pytest.mark.parametrize("check_quorum", [False, True])
@pytest.mark.parametrize("silence", [9, 10, 11])
def test_a_follower_ignores_candidates_for_one_election_timeout(check_quorum, silence):
    for request in (m.RequestPreVote(2, 3, 3, 6, 2), m.RequestVote(2, 3, 3, 6, 2, False)):
        node = member(2, vote=1, rng=LATEST, check_quorum=check_quorum)
        turn(node, m.Heartbeat(2, 1, 2, 5, 0))
        tick(node, silence)
        is_ignored = check_quorum and silence < 10
        assert turn(node, request).messages_after_sync == ([] if is_ignored else [(3, 2, 3, True)])


def test_a_leader_ignores_candidates_except_for_its_successor():
    node = leader()
    requests = m.RequestPreVote(1, 2, 4, 7, 3), m.RequestVote(1, 2, 4, 7, 3, False)
    assert (turn(node, *requests).messages_after_sync, node.role) == ([], Role.LEADER)
    assert turn(node, requests[1]._replace(transfer=True)).messages_after_sync == [(2, 1, 4, True)]


def test_the_first_voters_write_the_same_committed_first_entry():
    effects = turn(node := new_member(2, (3, 2, 1, 2)))
    assert effects.entries == effects.committed == [change_at(1, (1, 2, 3), term=1)]
    assert (effects.hard_state, node.leader, node.known_commit) == ((1, 0, 0), 0, 0)
    with pytest.raises(ValueError, match="not among the voters"):
        new_member(4)


def test_a_member_that_joins_waits_for_the_leader():
    node = new_member(voters=())
    tick(node, 20)
    status = node.status()
    assert (status.role, status.term, status.last_index) == (Role.FOLLOWER, 0, 0)
    assert (status.snapshot_index, node.snapshot_meta(0)) == (0, (0, 0, (), ()))


@pytest.mark.parametrize(("last", "voters"), [(4, (1, 2)), (5, (1, 2)), (6, (6,))])
def test_a_restart_takes_the_membership_from_the_snapshot_and_the_entries_after_it(last, voters):
    entries = [change_at(index, (index,)) for index in range(4, last + 1)]
    restored = Restored(m.HardState(3, 2, 5), m.SnapshotMeta(5, 3, (1, 2), ()), entries, 5)
    node = RaftNode(RaftConfig(id=1), restored, (1, 9), EARLIEST)
    assert (node.configuration.voters, node.status().vote, node.has_effects()) == (voters, 2, False)


def test_a_member_says_why_there_is_an_election():
    node = member(pre_vote=True)
    heartbeat = m.Heartbeat(1, 2, 3, 5, 0)
    for event, reason in (
        (lambda: campaigns(node, 2), "this member has started"),
        (lambda: turn(node, heartbeat), "member 2 has moved on to term 3"),
        (lambda: campaigns(node, 2), "leader 2 was silent"),
        (lambda: turn(node, heartbeat) and node.report_gone(2), "from leader 2 was closed"),
        (lambda: campaigns(node), "from leader 2 was closed"),
        (lambda: turn(node, m.TimeoutNow(1, 2, 3)), "leader 2 handed over"),
        (lambda: campaigns(node), "the election of term 4 had no winner"),
        (node.campaign, "an election was requested"),
    ):
        event()
        assert reason in node.election_reason


def test_a_candidate_shows_the_term_of_its_last_entry_and_not_its_own():
    node = in_role(Role.PRE_CANDIDATE)
    node.campaign()
    assert turn(node).messages_after_sync[0] == m.RequestPreVote(2, 1, 4, 6, 2)


@pytest.mark.parametrize("draw", range(3))
def test_each_random_draw_gives_another_delay_after_a_closed_connection(draw):
    node = member(rng=SimpleNamespace(randint=lambda low, _: low + draw))
    turn(node, m.Heartbeat(1, 2, 2, 5, 0))
    node.report_gone(2)
    assert campaigns(node) == [1 + draw]
