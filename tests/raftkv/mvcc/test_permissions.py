"""The pure parts of users and roles."""

import itertools
import random

import pytest

from raftkv.errors import InvalidAuthToken, PermissionDenied, Unavailable
from raftkv.mvcc.auth import READ, Permission
from raftkv.mvcc.machine import Machine
from raftkv.mvcc.permissions import KeyRanges, Principal, check, rights_of
from raftkv.server.tokens import Tokens
from raftkv.storage.etcd_backup import from_etcd, to_etcd

KEYS = [bytes(each) for size in (1, 2, 3) for each in itertools.product(b"\0ab", repeat=size)]
BOUNDS = [key for key in KEYS if len(key) < 3]


def protected():
    machine = Machine()
    for command in (
        ["store_version", 2],
        ["user_add", "root", b"hash", False],
        ["user_grant_role", "root", "root"],
        ["user_add", "ada", b"", True],
        ["role_add", "readers"],
        ["role_grant_permission", "readers", READ, b"a", b"b"],
        ["user_grant_role", "ada", "readers"],
        ["auth_enable", b"the secret"],
    ):
        assert machine.apply(command)[0][0] != "error"
    return machine


def keys_in(key, end):
    return {each for each in KEYS if each == key or (each > key and (end == b"\0" or each < end))}


@pytest.mark.parametrize("seed", range(5))
def test_a_range_is_allowed_exactly_if_each_of_its_keys_is(seed):
    rng = random.Random(seed)
    ranges = [(k, end) for k in BOUNDS for end in (b"", *BOUNDS) if end > k or end <= b"\0"]
    for _ in range(30):
        granted = rng.sample(ranges, rng.randrange(5))
        union = KeyRanges(Permission(READ, *each) for each in granted)
        allowed = set().union(*(keys_in(*each) for each in granted))
        for asked in ranges:
            if keys_in(*asked) <= allowed:
                union.require(*asked)
            else:
                with pytest.raises(PermissionDenied):
                    union.require(*asked)


def test_an_operation_without_a_rule_needs_root():
    machine = protected()
    check(rights_of(machine.auth, Principal("root")), machine.leases, ["something_new"])
    with pytest.raises(PermissionDenied):
        check(rights_of(machine.auth, Principal("ada")), machine.leases, ["something_new"])


def test_an_entry_is_skipped_unless_it_was_checked_against_the_present_table():
    table = protected().auth
    checked = ["authorized", table.revision]
    assert table.admits(checked)
    assert not table.admits(["put", b"a", b"", 0, False])
    table.revoke_role("ada", "readers")
    assert not table.admits(checked)


def test_snapshots_keep_users_and_backups_lack_the_secret():
    machine = protected()
    assert Machine.restore(machine.snapshot()).hash() == machine.hash()
    backup, exported = b"".join(machine.snapshot_parts(sessions=False)), to_etcd(machine)
    assert b"the secret" not in backup + exported
    for table in (Machine.restore(backup).auth, from_etcd(exported).auth):
        assert (table.enabled, table.revision, table.roles) == (True, 7, machine.auth.roles)
        assert (table.users["ada"].roles, table.users["ada"].no_password) == (("readers",), True)
        assert table.users["root"].password_hash == b"hash"


def test_a_simple_token_lasts_while_it_is_used_and_ends_with_its_password():
    table, now = protected().auth, 0
    tokens = Tokens(lambda: now, 10)
    token = tokens.issue(table, "root")
    for _ in range(3):
        now += 9
        principal = tokens.principal_of(table, token)
    now += 10
    with pytest.raises(InvalidAuthToken):
        tokens.principal_of(table, token)
    assert rights_of(table, principal).is_root
    table.change_password("root", b"other")
    with pytest.raises(InvalidAuthToken):
        rights_of(table, principal)


def test_a_changed_token_is_invalid_and_a_newer_one_has_to_wait():
    table, behind, tokens = protected().auth, protected().auth, Tokens(lambda: 0)
    table.add_role("later")
    token, other = tokens.issue(table, "root"), tokens.issue(table, "ada")
    with pytest.raises(Unavailable):
        tokens.principal_of(behind, token)
    for changed in (token[1:], token[:-1], "ä.ö", f"{token.split('.')[0]}.{other.split('.')[1]}"):
        with pytest.raises(InvalidAuthToken):
            tokens.principal_of(table, changed)
