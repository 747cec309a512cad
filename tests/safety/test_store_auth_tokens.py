"""The store's tokens end on time, and its permissions cover exactly their keys."""

from itertools import product
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from raftkv import errors
from raftkv.mvcc.auth import READ, READ_WRITE, Permission
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.permissions import KeyRanges, Principal, check, rights_of
from raftkv.raft.messages import Entry, HardState
from raftkv.server import access as access_module
from raftkv.server import tokens as tokens_module
from raftkv.server.access import Access, Caller, index_to_await
from raftkv.server.inbox import Proposal, Read
from raftkv.server.tokens import Tokens, voucher_for
from raftkv.storage.replay import Recovered
from tests.raftkv.mvcc.test_permissions import protected
from tests.safety.test_store_auth import PUT, RANGE, guarded, store_check

RANGES = [(b"b", None), (b"b", b"d"), (b"c", b"d"), (b"d", b"e"), (b"a", b"f"), (b"c", b"\0")]
KEYS = [b"0", *(bytes([letter]) + tail for letter in b"abcdef" for tail in (b"", b"\0"))]


def keys_in(key, end):
    return {k for k in KEYS if k == key or (end and k > key and (end == b"\0" or k < end))}


@pytest.mark.parametrize("first", RANGES)
def test_permissions_together_cover_a_range_exactly_if_they_cover_each_of_its_keys(first):
    def allows(*asked):
        try:
            ranges.require(*asked)
        except errors.PermissionDenied:
            return False
        return True

    for others in ([], *product(RANGES, repeat=2)):
        granted = [(b"0", None), first, *others][not others :]
        ranges = KeyRanges(Permission(READ, *each) for each in granted)
        covered = set().union(*(keys_in(*each) for each in granted))
        for asked in (*RANGES, *product(KEYS[1:], [None])):
            assert allows(*asked) == (keys_in(*asked) <= covered), (granted, asked)


def test_a_permission_to_read_and_write_allows_asking_for_previous_values():
    machine = protected()
    machine.apply(["role_grant_permission", "readers", READ_WRITE, b"w", b"x"])
    rights = rights_of(machine.auth, Principal("ada"))
    for asked in (["put", b"w", b"", 0, True], ["delete", b"w", b"x", True], ["leases"]):
        check(rights, machine.leases, asked)
    with pytest.raises(errors.PermissionDenied):
        check(rights, machine.leases, ["delete", b"a", None, True])


@pytest.mark.parametrize(
    "asked",
    [
        ["lease_revoke", 9],
        ["lease_time_to_live", 2, False],
        ["lease_grant"],
        ["session_open"],
        ["status"],
        ["members"],
    ],
)
def test_a_request_that_touches_no_key_needs_only_a_user(asked):
    store_check(asked, auth_revision=1)


def test_a_jwt_from_a_member_with_newer_roles_is_not_outdated():
    store_check(PUT, auth_revision=99)


def test_only_root_may_administer_the_store():
    machine = protected()
    check(rights_of(machine.auth, Principal("root")), machine.leases, ["compact", 1])
    with pytest.raises(errors.UserNotFound):
        check(rights_of(machine.auth, Principal("nobody")), machine.leases, ["compact", 1])


def test_a_simple_token_ends_after_five_minutes_without_use():
    table, now = protected().auth, Mock(return_value=1000)
    tokens = Tokens(now)
    token = tokens.issue(table, "ada")
    for at in (1299.5, 1599):
        now.return_value = at
        assert tokens.principal_of(table, token).name == "ada"
    for member, at in ((tokens, 1899), (tokens, 1900), (Tokens(now), 1300)):
        now.return_value = at
        with pytest.raises(errors.InvalidAuthToken):
            member.principal_of(table, token)


def test_a_simple_token_ends_with_its_password():
    machine, access, callers = guarded()
    machine.apply(["user_change_password", "root", b"another hash"])
    with pytest.raises(errors.InvalidAuthToken):
        access.check(callers["root"], RANGE)


def test_a_voucher_never_expires_even_after_use():
    table, now = protected().auth, Mock()
    tokens = Tokens(now)
    for at in (0, 1e9):
        now.return_value = at
        assert tokens.principal_of(table, voucher_for(table.secret, Principal("a"))).name == "a"


def test_a_member_that_lags_behind_a_token_asks_for_a_retry_instead_of_refusing_it():
    ahead, access, _ = guarded()
    ahead.apply(["user_change_password", "root", b"another hash"])
    token = access.tokens.issue(ahead.auth, "root")
    _, behind, _ = guarded()
    assert behind.vouch(token, "") is None
    for each in (token, access.vouch(token, "")):
        with pytest.raises(errors.Unavailable):
            behind.check(Caller(Mock(), each), RANGE)
    with pytest.raises(errors.Unavailable):
        voucher_for(b"", Principal("root"))


@pytest.mark.parametrize(
    "token", ["a.b", "a.b.c", "a.b.c.d", "a.b.é", "a.b." + "c" * 16_381], ids=len
)
@pytest.mark.parametrize("has_signer", [False, True])
def test_only_a_short_ascii_token_of_three_parts_reaches_the_signer(token, has_signer):
    signer = Mock(verify=lambda _: (Principal("ada"), 9)) if has_signer else None
    tokens, table = Tokens(lambda: 0, signer=signer), protected().auth
    if has_signer and token == "a.b.c":
        assert tokens.principal_of(table, token.ljust(16_384, "c")) == Principal("ada")
        assert tokens.issue(table, "ada") == signer.issue.return_value
        signer.issue.assert_called_once_with("ada", table.revision, 0)
    else:
        with pytest.raises(errors.InvalidAuthToken):
            tokens.principal_of(table, token)


def test_a_member_remembers_only_the_tokens_that_were_used_last(monkeypatch):
    monkeypatch.setattr(tokens_module, "REMEMBERED_MAX", 2)
    table, now = protected().auth, Mock()
    tokens = Tokens(now)
    a, b, c = (Tokens(Mock(return_value=at)).issue(table, "ada") for at in range(3))
    now.return_value = 200
    for token in (a, b, a, c):
        tokens.principal_of(table, token)
    now.return_value = 400
    assert tokens.principal_of(table, a) == tokens.principal_of(table, c)
    with pytest.raises(errors.InvalidAuthToken):
        tokens.principal_of(table, b)


def test_the_rights_of_only_a_few_users_are_cached(monkeypatch):
    monkeypatch.setattr(access_module, "PRINCIPALS_MAX", 2)
    monkeypatch.setattr(access_module, "rights_of", computed := Mock(wraps=rights_of))
    _, access, _ = guarded(trusts_certificates=True)
    for name in "abacaa":
        access.check(Caller(Mock(), certified_name=name), ["status"])
    assert [each.args[1].name for each in computed.call_args_list] == [*"abca"]


@pytest.mark.parametrize(
    "op", ["hello", "token", "authenticate", "watch_cancel", "watch_progress", "watch_leader"]
)
def test_opening_and_closing_a_conversation_needs_no_user(op):
    guarded()[1].check(Caller(Mock()), [op])


def test_nothing_is_checked_without_users_or_for_the_member_itself():
    unprotected = Access(Machine, Tokens(lambda: 0))
    unprotected.check_local_read(Caller(Mock()), RANGE)
    assert (unprotected.vouch("token", "root"), unprotected.own_token()) == ("token", "")
    (_, access, _), member = guarded(), Mock()
    access.check(member, PUT)
    writes, reads = [Proposal(member, 1, PUT)], [Read(member, 1, "range", [b"w", None])]
    assert (access.permitted_writes(writes, None), access.permitted_reads(reads)) == (writes, reads)


def test_a_write_that_a_stale_leader_refused_is_judged_again_with_the_latest_roles():
    (machine, access, callers), inbox = guarded(), SimpleNamespace(reads=[])
    assert access.permitted_writes([Proposal(callers["ada"], 7, PUT)], inbox) == []
    machine.apply(["role_grant_permission", "readers", READ_WRITE, b"w", b"x"])
    assert access.permitted_reads(inbox.reads) == [Read(callers["ada"], 7, "refused", PUT)]


def test_a_caller_that_does_not_read_its_replies_is_backlogged_beyond_64_mebibytes():
    callers = [Caller(Mock(unsent_bytes=(64 << 20) + more)) for more in (0, 1)]
    assert [each.backlogged for each in callers] == [False, True]


def test_only_an_uncommitted_entry_that_enables_users_delays_local_reads():
    entries = [Entry(n, 1, 0, b"auth_enable" if n in (1, 2) else b"put") for n in range(1, 5)]
    awaited = [index_to_await(Recovered(None, HardState(1, 0, n), entries)) for n in range(5)]
    assert awaited == [2, 2, 2, 3, 4]
