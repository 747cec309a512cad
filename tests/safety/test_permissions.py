"""A store user needs a permission for every key of a request, and loses it with the next change."""

import random

import pytest

from raftkv import errors
from raftkv.mvcc.auth import READ, READ_WRITE, WRITE
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.permissions import Principal, check, rights_of
from tests.raftkv.mvcc.test_permissions import BOUNDS, keys_in, protected

SPANS = {(k, e): keys_in(k, e) for k in BOUNDS for e in (b"", *BOUNDS) if e > k or e <= b"\0"}


def allows(machine, rights, request):
    try:
        check(rights, machine.leases, request)
    except errors.PermissionDenied:
        return False
    return True


def requests_for(span, leased):
    """Requests, each with the keys that it reads and the keys that it writes."""
    key, keys = span[0], SPANS[span]
    operations = [
        (["range", *span], keys, ()),
        (["delete", *span, False], (), keys),
        (["delete", *span, True], keys, keys),
        (["put", key, b"", 0, True], [key], [key]),
        (["put", key, b"", 1, False], (), [key, *leased]),
        (["txn", [[key, None], span], [], []], keys, ()),
    ]
    for operation, reads, writes in operations:
        yield operation, reads, writes
        yield ["once", 1, 1, 1, ["txn", [], [], [["txn", [], [operation], []]]]], reads, writes
    yield ["watch", 1, *span], keys, ()
    yield ["lease_revoke", 1], (), leased
    yield ["lease_keep_alive", 1], (), leased
    yield ["lease_time_to_live", 1, True], leased, ()
    yield ["lease_time_to_live", 1, False], (), ()
    yield ["lease_revoke", 9], (), ()
    yield ["leases"], leased, ()


@pytest.mark.parametrize("seed", range(20))
def test_a_partly_permitted_request_is_denied(seed):
    rng = random.Random(seed)
    machine = protected()
    machine.auth.delete_role("readers")
    readable, writable = set(), set()
    for role in ("first", "second", "not granted"):
        machine.auth.add_role(role)
        for span in rng.sample([*SPANS], 2):
            kind = rng.choice([READ, WRITE, READ_WRITE])
            machine.auth.grant_permission(role, READ_WRITE, *span)  # The next grant replaces it.
            machine.auth.grant_permission(role, kind, *span)
            if role != "not granted":
                machine.auth.grant_role("ada", role)
                readable.update(SPANS[span] if kind != WRITE else ())
                writable.update(SPANS[span] if kind != READ else ())
    leased = rng.sample(BOUNDS, 2)
    for lease in (2, 1):
        machine.execute(["lease_grant", lease, 60])
    for key in leased:
        machine.execute(["put", key, b"", 1, False])
    rights = rights_of(Machine.restore(machine.snapshot()).auth, Principal("ada"))
    for span in rng.sample([*SPANS], 40):
        for request, reads, writes in requests_for(span, leased):
            expected = readable.issuperset(reads) and writable.issuperset(writes)
            assert allows(machine, rights, request) == expected, request


@pytest.mark.parametrize(
    ("command", "still_reads"),
    [
        (["user_delete", "ada"], False),
        (["user_revoke_role", "ada", "readers"], False),
        (["role_delete", "readers"], False),
        (["role_revoke_permission", "readers", b"a", b"b"], False),
        (["role_grant_permission", "readers", WRITE, b"a", b"b"], False),
        (["role_grant_permission", "readers", WRITE, b"a", b"c"], True),
        (["user_grant_role", "root", "readers"], True),
        (["user_change_password", "root", b"new"], True),
        (["user_add", "bob", b"", True], True),
        (["role_add", "writers"], True),
    ],
)
def test_every_change_voids_the_checks_that_preceded_it(command, still_reads):
    machine = protected()
    revision = machine.auth.revision
    assert machine.execute(command)[0] == (1, True, revision + 1)
    admitted = [machine.auth.admits(["authorized", revision + n]) for n in range(3)]
    assert admitted == [False, True, False]
    rights = rights_of(machine.auth, Principal("ada"))
    assert allows(machine, rights, ["range", b"a", b"b"]) == still_reads


REFUSED = {
    errors.InvalidAuthManagement: [
        ["user_delete", "root"], ["user_revoke_role", "root", "root"], ["role_delete", "root"],
        ["role_grant_permission", "readers", READ, b"b", b"a"],
        ["role_grant_permission", "readers", READ, b"b", b"b"],
        ["role_grant_permission", "readers", READ, b"", b"b"],
        ["role_grant_permission", "readers", 3, b"a", b"b"],
    ],
    errors.UserNotFound: [["user_delete", "zoe"], ["user_change_password", "zoe", b""]],
    errors.RoleNotFound: [
        ["role_delete", "x"], ["user_grant_role", "ada", "x"], ["user_grant_role", "ada", "a"],
        ["role_grant_permission", "x", READ, b"a", b"b"],
    ],
    errors.RoleNotGranted: [
        ["user_revoke_role", "ada", "root"], ["user_revoke_role", "root", "readers"],
        ["user_revoke_role", "ada", "ada"], ["user_revoke_role", "root", "x"],
    ],
    errors.PermissionNotGranted: [
        ["role_revoke_permission", "readers", b"a", b"c"],
        ["role_revoke_permission", "readers", b"A", b"b"],
    ],
    errors.UserExists: [["user_add", "root", b"other", False]],
    errors.RoleExists: [["role_add", "readers"]],
    errors.UserEmpty: [["user_add", "", b"", False]],
    errors.RoleEmpty: [["role_add", ""]],
}  # fmt: skip


@pytest.mark.parametrize("error", REFUSED)
def test_a_refused_change_has_no_effect(error):
    machine = protected()
    for command in REFUSED[error]:
        assert machine.execute(command)[0][:2] == ("error", error().code), command
        assert machine.hash() == protected().hash()


def test_authentication_needs_a_root_and_gets_a_new_secret_only_after_it_was_off():
    table = protected().auth
    revision = table.revision
    table.enable(b"new")
    assert table.secret == b"the secret"
    table.disable()
    table.disable()
    assert (table.admits(["put"]), table.revision) == (True, revision + 1)
    table.revoke_role("root", "root")
    with pytest.raises(errors.RootRoleNotGranted):
        table.enable(b"new")
    table.add_role("root")
    table.delete_role("root")
    table.delete_user("root")
    with pytest.raises(errors.RootUserNotFound):
        table.enable(b"new")
    table.add_user("root", b"", True)
    table.grant_role("root", "root")
    table.enable(b"new")
    assert (table.enabled, table.secret) == (True, b"new")


def test_a_recreated_user_inherits_neither_tokens_nor_roles():
    table = protected().auth
    token = Principal("ada", password_revision=table.user("ada").password_revision)
    table.delete_user("ada")
    table.add_user("ada", b"", True)
    with pytest.raises(errors.InvalidAuthToken):
        rights_of(table, token)
    assert table.user("ada").roles == ()


def test_a_user_without_a_password_cannot_be_given_one():
    table = protected().auth
    for name, stored in (("ada", b""), ("root", b"new")):
        table.change_password(name, b"new")
        assert table.user(name).password_hash == stored


def test_a_revocation_leaves_other_roles_and_permissions():
    table = protected().auth
    for role in ("a", "root", "z"):
        table.add_role(role)
        table.grant_role("ada", role)
        table.grant_permission("readers", READ, role.encode(), b"")
    table.revoke_role("ada", "root")
    table.revoke_permission("readers", b"a", b"b")
    assert table.user("ada").roles == ("a", "readers", "z")
    assert [p.key for p in table.effective_permissions("readers")] == [b"a", b"root", b"z"]
    assert table.effective_permissions("z") == ()
    assert table.effective_permissions("root") == ((READ_WRITE, b"", b"\0"),)


def test_a_snapshot_keeps_the_revision_of_a_table_that_is_empty_again():
    machine = Machine()
    assert not machine.auth.is_used
    machine.auth.add_role("a")
    machine.auth.delete_role("a")
    assert Machine.restore(machine.snapshot()).auth.revision == 3
