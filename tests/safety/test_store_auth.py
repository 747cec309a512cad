"""The store checks each request against the caller's current permissions."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from raftkv import errors
from raftkv.errors import AuthOldRevision, PermissionDenied
from raftkv.mvcc.auth import READ, WRITE
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.permissions import Principal, check, rights_of
from raftkv.raft.messages import Entry, HardState
from raftkv.server.access import Access, Caller, index_to_await
from raftkv.server.inbox import Proposal, Read
from raftkv.server.tokens import Tokens
from raftkv.storage.replay import Recovered
from tests.raftkv.mvcc.test_permissions import protected

RANGE = ["range", b"a", None]


def store_check(asked, **principal):
    """Check a request of a user who may only read from a to b, and only write from w to x."""
    machine = protected()
    machine.apply(["role_grant_permission", "readers", WRITE, b"w", b"x"])
    for lease, key in ((1, b"a"), (2, b"w")):
        machine.apply(["lease_grant", lease, 60])
        machine.apply(["put", key, b"", lease, False])
    check(rights_of(machine.auth, Principal("ada", **principal)), machine.leases, asked)


PUT, BAD_PUT = (["put", key, b"", 0, False] for key in (b"w", b"a"))
DELETE = ["delete", b"w", b"x", False]


@pytest.mark.parametrize(
    ("allowed", "denied"),
    [
        (["range", b"a", b"b"], [["range", b"a", b"c"], ["range", b"w", None]]),
        (["watch", 1, b"a", b"b"], [["watch", 1, b"a", b"c"], ["watch", 1, b"w", None]]),
        (PUT, [BAD_PUT, ["put", b"w", b"", 0, True], ["put", b"w", b"", 1, False]]),
        (
            DELETE,
            [[*DELETE[:3], True], ["delete", b"w", b"y", False], ["delete", b"a", None, False]],
        ),
        (["txn", [], [PUT], [PUT]], [["txn", [], [PUT, BAD_PUT], []], ["txn", [], [], [BAD_PUT]]]),
        (["txn", [[b"a", b"b"]], [], []], [["txn", [[b"a", b"c"]], [], []]]),
        (["once", 1, 1, 1, PUT], [["once", 1, 1, 1, BAD_PUT]]),
        (["lease_revoke", 2], [["lease_revoke", 1], ["lease_keep_alive", 1]]),
        (["lease_time_to_live", 1, True], [["lease_time_to_live", 2, True], ["leases"]]),
        (["user_get", "ada"], [["user_get", "root"], ["user_get", "abe"]]),
        (["role_get", "readers"], [["role_get", "root"], ["compact", 1], ["snapshot_open"]]),
    ],
)
def test_a_store_request_needs_a_permission_for_every_key_that_it_touches(allowed, denied):
    store_check(allowed)
    for asked in denied:
        with pytest.raises(PermissionDenied):
            store_check(asked)


@pytest.mark.parametrize("asked", [PUT, ["lease_revoke", 2]])
def test_a_store_jwt_ends_with_the_next_change_of_roles(asked):
    store_check(asked, auth_revision=8)
    with pytest.raises(AuthOldRevision):
        store_check(asked, auth_revision=7)


@pytest.mark.parametrize(
    ("principal", "error"),
    [
        (Principal(""), errors.UserEmpty),
        (Principal("nobody"), PermissionDenied),
        (Principal("nobody", password_revision=1), errors.InvalidAuthToken),
        (Principal("root", password_revision=99), errors.InvalidAuthToken),
        (Principal("root", auth_revision=1), AuthOldRevision),
    ],
)
def test_an_unknown_user_and_an_outdated_token_have_no_rights(principal, error):
    machine = protected()
    with pytest.raises(error):
        check(rights_of(machine.auth, principal), machine.leases, RANGE)


def guarded(**options):
    """Return a store with users, its access checks, and callers by name."""
    machine = protected()
    access = Access(lambda: machine, Tokens(lambda: 0.0), **options)
    tokens = {name: access.tokens.issue(machine.auth, name) for name in ("root", "ada")}
    return machine, access, {name: Caller(Mock(), token) for name, token in tokens.items()}


def test_cached_rights_belong_to_one_user_and_end_with_a_revocation():
    machine, access, callers = guarded()
    access.check(callers["root"], PUT)
    access.check(callers["ada"], RANGE)
    with pytest.raises(PermissionDenied):
        access.check(callers["ada"], PUT)
    machine.apply(["user_revoke_role", "ada", "readers"])
    with pytest.raises(PermissionDenied):
        access.check_local_read(callers["ada"], RANGE)


def test_each_request_of_a_batch_is_checked_for_its_own_caller():
    _, access, callers = guarded()
    order, inbox = [callers[name] for name in ("root", "ada", "root")], SimpleNamespace(reads=[])
    proposals = [Proposal(caller, 1, PUT) for caller in order]
    assert access.permitted_writes(proposals, inbox) == proposals[::2]
    assert (len(inbox.reads), access.permitted_reads(inbox.reads)) == (1, [])
    for op, arguments in (("range", [b"w", None]), ("txn", ["txn", [[b"w", None]], [], []])):
        reads = [Read(caller, 1, op, arguments) for caller in order]
        assert access.permitted_reads(reads) == reads[::2]
    assert callers["ada"].outbox.add.call_count == 3
    allowed = [Read(callers["ada"], 1, "txn", ["txn", [[b"a", None]], [], []])]
    assert access.permitted_reads(allowed) == allowed


@pytest.mark.parametrize("op", ["range", "watch", "status", "members", "lease_grant", "compact"])
def test_an_anonymous_caller_may_only_log_in_and_find_the_leader(op):
    _, access, _ = guarded()
    access.check(Caller(Mock()), ["authenticate"])
    access.check(Caller(Mock()), ["leader"])
    assert access.permitted_reads([Read(Caller(Mock()), 1, "revision", [])])
    with pytest.raises(errors.UserEmpty):
        access.check(Caller(Mock()), [op])


def test_a_certificate_names_a_user_only_if_it_is_trusted_and_there_is_no_token():
    _, access, callers = guarded(trusts_certificates=True)
    access.check(Caller(Mock(), certified_name="root"), PUT)
    with pytest.raises(PermissionDenied):
        access.check(Caller(Mock(), callers["ada"].token, "root"), PUT)
    with pytest.raises(errors.UserEmpty):
        guarded()[1].check(Caller(Mock(), certified_name="root"), PUT)


def test_a_forwarded_request_has_the_rights_of_its_sender_and_not_of_the_member():
    machine, access, callers = guarded()
    access.check(Caller(Mock(), access.own_token()), PUT)
    forwarded = Caller(Mock(), access.vouch(callers["ada"].token, ""))
    access.check(forwarded, RANGE)
    with pytest.raises(PermissionDenied):
        access.check(forwarded, PUT)
    assert access.vouch("forged.token", "root") == "forged.token"
    revision = machine.auth.revision
    assert [access.has_applied(True, revision + n) for n in (-1, 0, 1)] == [True, True, False]
    assert not Access(Machine, access.tokens).has_applied(True, 1)


def test_a_cached_token_ends_with_the_stores_secret():
    machine, access, callers = guarded()
    access.check(callers["root"], PUT)
    machine.apply(["auth_disable"])
    machine.apply(["auth_enable", b"another secret"])
    with pytest.raises(errors.InvalidAuthToken):
        access.check(callers["root"], PUT)


def test_a_role_grants_nothing_after_it_is_deleted_and_created_again():
    machine, access, callers = guarded()
    machine.apply(["role_delete", "readers"])
    machine.apply(["role_add", "readers"])
    machine.apply(["role_grant_permission", "readers", READ, b"a", b"b"])
    with pytest.raises(PermissionDenied):
        access.check(callers["ada"], RANGE)


def test_a_restarted_member_serves_no_local_read_until_it_knows_whether_there_are_users():
    entries = [Entry(n, 1, 0, b"auth_enable" if n in (1, 4) else b"put") for n in range(1, 6)]
    awaited = [index_to_await(Recovered(None, HardState(1, 0, n), entries)) for n in (2, 5)]
    assert awaited == [4, 5]
    _, access, callers = guarded(is_starting=lambda: True)
    with pytest.raises(errors.Unavailable):
        access.check_local_read(callers["root"], RANGE)


def test_a_jwt_is_checked_by_its_signer_and_is_not_renewed_by_use():
    table, now = protected().auth, Mock(return_value=9)
    tokens = Tokens(now, signer=Mock(verify=lambda _: (Principal("ada", 8), 10)))
    assert tokens.principal_of(table, "a.b.c") == Principal("ada", 8)
    now.return_value = 10
    with pytest.raises(errors.InvalidAuthToken):
        tokens.principal_of(table, "a.b.c")
