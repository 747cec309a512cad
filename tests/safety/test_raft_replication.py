"""What a leader sends and when, and what its followers answer."""

import pytest

from raftkv.raft import messages as m
from raftkv.raft.errors import ProposalDropped
from tests.safety.test_raft import (
    LEARNERS,
    append,
    leader,
    member,
    snapshot_message,
    stored,
    tick,
    turn,
)

PEERS = (2, 3, *LEARNERS)


def sent(node, *messages, to=2):
    """Take a turn if the node has work, and describe its messages to one member."""
    for message in messages:
        node.step(message)
    found = turn(node).messages_before_sync if node.has_effects() else []
    return [describe(each) for each in found if each.to == to]


def describe(message):
    """Show entries as (previous index, indexes, commit, wants a reply), and others by type."""
    if type(message) is m.AppendEntries:
        return message.prev_index, [e.index for e in message.entries], message.commit, message.reply
    return type(message)


def beat(sender, sequence=0):
    return m.HeartbeatResponse(1, sender, 3, sequence)


def rejection(sender, index, hint, hint_term=0):
    return m.AppendResponse(1, sender, 3, index, True, hint, hint_term)


def propose(node, count, data=b"ab"):
    for _ in range(count):
        node.propose(data)


def peer(node, number):
    return node.status().progress[number][:3]


def caught_up(**options):
    """Return a leader whose followers all have entry 7."""
    node = leader(**options)
    turn(node, *(stored(each, 7) for each in PEERS))
    return node


def test_a_new_leader_probes_every_member_once_with_an_empty_entry():
    node = member()
    node.campaign()
    turn(node)
    entries = [m.Entry(7, 3, m.NORMAL, b"")]
    probes = turn(node, m.VoteResponse(1, 2, 3, True)).messages_before_sync
    assert probes == [m.AppendEntries(to, 1, 3, 6, 2, 5, True, entries) for to in PEERS]
    assert node.status().progress == {n: (0, 7, "probe", False, n in LEARNERS) for n in PEERS}
    assert (node.propose(b"x"), node.probe()) == ((8, 3), 9)
    assert sent(node, beat(2)) == []
    tick(node, 1)
    assert sent(node, beat(2)) == [(6, [7, 8, 9], 5, True)]
    assert sent(node, beat(2)) == []


def test_the_leader_ignores_answers_and_reports_of_strangers():
    node = leader()
    before = node.status()
    node.report_unreachable(5)
    node.report_snapshot(5, True)
    assert (sent(node, stored(5, 7), beat(5)), node.status()) == ([], before)


@pytest.mark.parametrize(("hint", "previous"), [((6, 1), 5), ((6, 2), 6), ((6, 0), 6), ((5, 1), 5)])
def test_a_rejection_skips_the_entries_that_cannot_match(hint, previous):
    node = leader()
    turn(node, m.VoteResponse(1, 2, 4, False))
    node.campaign()
    turn(node, m.VoteResponse(1, 2, 5, True))
    message = rejection(2, 7, *hint)._replace(term=5)
    assert sent(node, message) == [(previous, [*range(previous + 1, 9)], 7, True)]
    node.step(message)
    assert (node.has_effects(), peer(node, 2)[0]) == (False, 0)


@pytest.mark.parametrize(("previous", "hint"), [((9, 3), (6, 2)), ((6, 1), (5, 1))])
def test_a_follower_rejects_with_a_hint_and_commits_nothing(previous, hint):
    node = member()
    answers = turn(node, append(*previous, commit=9)._replace(reply=False), append(5, 1))
    rejected, accepted = answers.messages_after_sync
    assert (rejected, accepted.index) == ((2, 1, 3, previous[0], True, *hint), 5)
    assert (node.status().commit, node.known_commit) == (5, 9)


def test_a_follower_acknowledges_a_batch_once_and_only_on_request():
    node, entries = member(), [m.Entry(index, 3, m.NORMAL, b"x") for index in (7, 8, 9)]
    assert not turn(node, append(6, 2)._replace(reply=False)).messages_after_sync
    messages = append(6, 2, entries[0]), append(6, 2, *entries, commit=8), append(6, 2)
    effects = turn(node, m.RequestVote(1, 2, 3, 6, 2, False), *messages)
    assert effects.messages_after_sync[1:] == [(2, 1, 3, 9, False, 0, 0)]
    assert (effects.entries, effects.must_sync, node.status().commit) == (entries, True, 8)
    assert [e.index for e in turn(node, m.Heartbeat(1, 2, 3, 9, 0)).committed] == [9]


@pytest.mark.parametrize(("last", "commit"), [((4, 1), 5), ((5, 3), 5), ((6, 2), 6), ((8, 3), 8)])
def test_a_snapshot_is_acknowledged_with_the_commit_index(last, commit):
    node = member()
    effects = turn(node, snapshot_message(*last)._replace(term=3))
    assert ([e.index for e in effects.messages_after_sync], node.status().commit) == (
        [commit],
        commit,
    )
    assert (node.snapshot_meta(5) is None) == (commit == 8)


def test_a_new_commit_index_needs_no_sync_and_is_written_once():
    node = member()
    effects = turn(node, m.Heartbeat(1, 2, 2, 6, 0))
    assert (effects.hard_state, effects.must_sync) == ((2, 0, 6), False)
    assert (node.has_effects(), turn(node).hard_state) == (False, None)


def test_the_stored_commit_index_of_a_snapshot_waits_for_its_sync():
    node = member()
    effects = turn(node, snapshot_message(9)._replace(term=2))
    assert (effects.hard_state, effects.must_sync, turn(node).hard_state) == (None, True, (2, 0, 9))


@pytest.mark.parametrize(
    "message",
    [
        m.Heartbeat(1, 2, 2, 5, 0),
        m.RequestPreVote(1, 2, 3, 6, 2),
        m.VoteResponse(1, 2, 3, False),
        append(6, 2, m.Entry(7, 2, m.NORMAL, b"x"), term=2)._replace(reply=False),
        append(6, 2, term=2, commit=6)._replace(reply=False),
    ],
)
def test_each_kind_of_work_is_announced_until_it_is_taken(message):
    node = member()
    assert not node.has_effects()
    node.step(message)
    assert node.has_effects()
    turn(node)
    assert not node.has_effects()


def test_confirmed_and_failed_reads_are_announced_as_work():
    confirmed, failed = leader(), leader()
    for node in (confirmed, failed):
        node.read_index(1)
        assert sent(node) == [m.Heartbeat]
    confirmed.step(beat(2, 1))
    tick(failed, 19)
    failed.tick()
    assert (confirmed.has_effects(), failed.has_effects()) == (True, True)
    assert (turn(failed).failed_reads, turn(failed).failed_reads) == ([1], [])


@pytest.mark.parametrize("limit", [{"max_inflight_messages": 2}, {"max_inflight_bytes": 8}])
def test_a_leader_sends_ahead_only_within_its_window(limit):
    node = leader(max_append_bytes=4, **limit)
    propose(node, 7)
    assert sent(node) == [(7, [8, 9], 7, True), (9, [10, 11], 7, True)]
    assert sent(node, stored(3, 9)) == [(11, [], 9, False)]
    assert sent(node, stored(2, 9)) == [(11, [12, 13], 9, True)]
    assert sent(node, stored(2, 11)) == [(13, [14], 11, True)]
    assert sent(node, stored(2, 14)) == [(14, [], 14, False)]
    node.step(stored(2, 14))
    assert not node.has_effects()


def test_a_single_large_entry_fills_the_window():
    node = leader(max_append_bytes=1, max_inflight_bytes=2)
    propose(node, 2)
    assert sent(node) == [(7, [8], 7, True)]


def test_committed_entries_are_sent_one_message_at_a_time():
    node = leader(max_append_bytes=2, max_inflight_messages=3)
    propose(node, 4)
    turn(node)
    turn(node, stored(2, 10))
    turn(node, stored(2, 11))
    assert sent(node, stored(3, 7), to=3) == [(7, [8], 11, True)]
    assert [sent(node, to=3) for _ in range(2)] == [[(8, [9], 11, True)], [(9, [10], 11, True)]]
    assert not node.has_effects()


def test_the_last_committed_entry_and_the_new_ones_are_sent_without_a_pause():
    node = leader(max_append_bytes=2)
    propose(node, 3)
    turn(node)
    turn(node, stored(2, 9))
    assert sent(node, stored(3, 7), to=3) == [(7, [8], 9, True)]
    assert sent(node, to=3) == [(8, [9], 9, True), (9, [10], 9, True)]


def test_a_member_that_answers_late_learns_the_commit_index():
    assert sent(leader(), stored(3, 7), to=3) == [(7, [], 7, False)]


def test_a_held_commit_index_is_sent_on_request_and_once():
    node = leader(hold_commit_news=True)
    assert (node.commit_news_held, node.has_effects()) == (True, False)
    node.send_commit()
    assert (sent(node), node.commit_news_held) == ([(7, [], 7, False)], False)
    node.send_commit()
    assert not node.has_effects()
    assert not member().commit_news_held


def test_a_deposed_leader_sends_nothing_more():
    node = leader(hold_commit_news=True)
    node.transfer_leadership(3)
    node.step(m.VoteResponse(1, 2, 4, False))
    assert (node.commit_news_held, node.status().transferee, sent(node)) == (False, 0, [])


@pytest.mark.parametrize("window", [1, 2, 9])
def test_lost_entries_are_noticed_at_the_next_heartbeat(window):
    node = leader(max_append_bytes=2, max_inflight_messages=window)
    tick(node, 1)
    assert sent(node, beat(2)) == []
    propose(node, 2)
    tick(node, 1)
    last = 7 + min(window, 2)
    assert sent(node, beat(2)) == [(last, [], 7, True)]
    assert sent(node, rejection(2, last, 7, 3)) == [(7, [8], 7, True)]


def test_an_unreachable_member_gets_nothing_until_it_answers_a_heartbeat():
    node = leader()
    propose(node, 1)
    turn(node)
    node.report_snapshot(2, False)
    assert peer(node, 2) == (7, 9, "replicate")
    node.report_unreachable(2)
    propose(node, 1)
    assert (sent(node), peer(node, 2)) == ([], (7, 8, "probe"))
    tick(node, 1)
    assert sent(node, beat(2)) == [(7, [8, 9], 7, True)]


def compacted(**options):
    """Return a leader with a snapshot at 9, and entry 10. Member 3 is known to have entry 7."""
    node = leader(max_inflight_messages=1, **options)
    turn(node, stored(3, 7))
    for index in (8, 9, 10):
        propose(node, 1)
        turn(node)
        turn(node, stored(2, index))
    node.applied_to(9)
    node.compact(node.snapshot_meta(9), 0)
    return node


def sending_snapshot(**options):
    node = compacted(**options)
    assert sent(node, stored(3, 8), to=3) == [m.InstallSnapshot]
    return node


def test_the_status_describes_the_log_after_a_compaction():
    node = compacted()
    status = node.status()
    assert (status.first_index, status.snapshot_index, status.applied) == (10, 9, 9)
    assert [node.log_bytes(until) for until in (7, 9, 10)] == [0, 0, 2]


def test_a_member_whose_window_is_compacted_gets_a_snapshot_after_its_next_heartbeat():
    node = compacted()
    propose(node, 1)
    turn(node)
    assert sent(node, stored(2, 11), to=3) == []
    tick(node, 1)
    assert sent(node, beat(3), to=3) == [m.InstallSnapshot]


def test_a_silent_member_gets_no_snapshot():
    node = compacted()
    node.step(stored(3, 8))
    for _ in range(10):
        node.tick()
    assert m.InstallSnapshot not in sent(node, to=3)
    assert peer(node, 3) == (8, 9, "probe")
    node.step(stored(3, 8)._replace(rejected=True, index=1))
    propose(node, 1)
    assert sent(node, to=3) == []
    assert sent(node, beat(3), to=3) == [m.InstallSnapshot]


@pytest.mark.parametrize(
    ("ok", "expected"), [(True, (9, [10, 11], 10, True)), (False, m.InstallSnapshot)]
)
def test_a_snapshot_is_repeated_only_if_it_failed(ok, expected):
    node = sending_snapshot()
    node.report_unreachable(3)
    tick(node, 1)
    assert sent(node, beat(3), to=3) == []
    node.report_snapshot(3, ok)
    propose(node, 1)
    assert (sent(node, to=3), peer(node, 3)) == ([], (8, 10 if ok else 9, "probe"))
    tick(node, 1)
    assert sent(node, beat(3), to=3) == [expected]


@pytest.mark.parametrize(("index", "state"), [(8, "snapshot"), (9, "replicate"), (10, "replicate")])
def test_replication_resumes_once_a_member_has_all_compacted_entries(index, state):
    node = sending_snapshot()
    node.step(stored(3, index))
    assert peer(node, 3) == (index, index + 1, state)


@pytest.mark.parametrize(("heartbeat", "limit", "ticks"), [(1, 3, 3), (2, 3, 4)])
def test_a_snapshot_without_a_result_is_given_up_in_time(heartbeat, limit, ticks):
    node = sending_snapshot(heartbeat_ticks=heartbeat, snapshot_ticks=limit)
    for _ in range(2):
        tick(node, ticks - 1)
        assert peer(node, 3)[2] == "snapshot"
        tick(node, 1)
        assert sent(node, beat(3), to=3) == [m.InstallSnapshot]


def test_uncommitted_proposals_are_limited_but_one_always_fits():
    node = leader(max_uncommitted_bytes=4)
    for sizes in ([9], [1, 3], [2, 1, 1]):
        for size in sizes:
            index, _ = node.propose(b"x" * size)
        with pytest.raises(ProposalDropped):
            node.propose(b"x")
        turn(node)
        turn(node, stored(2, index))


def test_entries_of_an_earlier_leadership_do_not_count_as_uncommitted_proposals():
    node = leader(max_uncommitted_bytes=4)
    propose(node, 2)
    turn(node, m.VoteResponse(1, 2, 4, False))
    node.campaign()
    turn(node, m.VoteResponse(1, 2, 5, True))
    propose(node, 2)
    turn(node)
    turn(node, stored(2, 12, term=5))
    propose(node, 2)
    with pytest.raises(ProposalDropped):
        node.propose(b"x")


@pytest.mark.parametrize("established", [False, True])
def test_waiting_reads_are_limited_and_their_ids_are_never_reused(established):
    node = leader(established=established, max_pending_reads=2)
    for read in (1, 2):
        node.read_index(read)
    with pytest.raises(ProposalDropped):
        node.read_index(3)
    with pytest.raises(AssertionError, match="used before"):
        node.read_index(2)


def asked_by_read(node, read):
    node.read_index(read)
    return [each.to for each in turn(node).messages_before_sync]


def test_a_read_asks_the_voters_that_were_quickest_until_the_next_heartbeat():
    node = leader()
    assert asked_by_read(node, 1) == asked_by_read(node, 2) == [2, 3]
    turn(node, beat(2, 1))
    assert asked_by_read(node, 3) == [2, 3]
    assert len(turn(node, beat(3, 3), beat(2, 3), beat(3, 1)).reads) == 2
    assert asked_by_read(node, 4) == [3]
    node.tick()
    assert {each.sequence for each in turn(node).messages_before_sync} == {4}
    assert asked_by_read(node, 5) == [2, 3]


def test_a_delayed_answer_does_not_undo_the_confirmation_of_a_read():
    node = member(voters=(1, 2, 3, 4, 5))
    node.campaign()
    turn(node, m.VoteResponse(1, 2, 3, True), m.VoteResponse(1, 3, 3, True))
    turn(node, stored(2, 7), stored(3, 7))
    asked_by_read(node, 1)
    assert turn(node, beat(2, 1), beat(2, 0), beat(3, 1)).reads == [(1, 7)]


def test_an_installed_snapshot_replaces_the_membership_history():
    node = member()
    turn(node, snapshot_message(9, voters=(2, 3)))
    node.applied_to(9)
    node.campaign()
    assert (node.snapshot_meta(9), node.role.value) == ((9, 3, (2, 3), ()), "follower")


def test_replication_resumes_after_the_acknowledged_entry_and_not_after_the_probe():
    assert sent(leader(), stored(3, 5), to=3) == [(5, [6, 7], 7, True)]


def test_entries_that_are_about_to_be_sent_replace_the_check_for_lost_ones():
    node = leader()
    tick(node, 1)
    propose(node, 1)
    assert sent(node, beat(2)) == [(7, [8], 7, True)]


def test_a_repeated_acknowledgement_causes_no_work():
    node = leader()
    propose(node, 1)
    turn(node)
    node.step(stored(2, 7))
    assert not node.has_effects()


def test_a_failed_snapshot_leaves_an_empty_member_at_the_start_of_the_log():
    node = compacted()
    assert sent(node, rejection(7, 6, 0), to=7) == [m.InstallSnapshot]
    node.report_snapshot(7, False)
    assert peer(node, 7) == (0, 1, "probe")
