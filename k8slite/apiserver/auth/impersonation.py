"""Impersonation: acting as another user (`Impersonate-User` and related headers).

Five modes are tried in order. Four are constrained (KEP-5284): the user needs the permission to
impersonate that user in this mode, and the permission to make this request in this mode. The last
one is the classic permission `impersonate`, which covers all requests.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import Final
from urllib.parse import unquote

import attrs

from k8slite.api.status import ApiError, FieldError, bad_request
from k8slite.api.validation.common import domain_prefixed_path
from k8slite.api.values.names import check_dns_label, check_dns_subdomain
from k8slite.apiserver.auth.authorize import MASTERS, NODE_PREFIX, NODES, Authorizer, refusal
from k8slite.apiserver.auth.rbac import Attributes
from k8slite.apiserver.http.message import Request
from k8slite.apiserver.user import ANONYMOUS, User

AUTHENTICATED: Final = "system:authenticated"
UNAUTHENTICATED: Final = "system:unauthenticated"
ACCOUNT_PREFIX: Final = "system:serviceaccount:"
NODE_OF_POD: Final = "authentication.kubernetes.io/node-name"
EXTRA: Final = b"impersonate-extra-"
REMEMBERED_MAX: Final = 1024


def wanted_user(request: Request) -> User | None:
    """Return the user in the headers, without implied groups, or None if absent.

    Raises ApiError 400.
    """
    if b" ".join(request.headers).find(b"impersonate-") < 0:
        return None
    name = request.header(b"impersonate-user")
    uid = request.header(b"impersonate-uid")
    groups = request.values(b"impersonate-group")
    extra = {
        unquote(header[len(EXTRA) :].decode("latin-1")): request.values(header)
        for header in request.headers
        if header.startswith(EXTRA)
    }
    wanted = User(name, uid, groups, extra)
    if not name and wanted != User(""):
        raise bad_request("requested a uid, groups or extra without impersonating a user name")
    return wanted if name else None


def _account_of(name: str) -> tuple[str, str] | None:
    """Return the namespace and name of a service account, or None for other users."""
    namespace, _, account = name.removeprefix(ACCOUNT_PREFIX).partition(":")
    if not name.startswith(ACCOUNT_PREFIX) or check_dns_label(namespace):
        return None
    return None if check_dns_subdomain(account) else (namespace, account)


def _node_of(name: str) -> str:
    """Return the node's name, or "" for other users."""
    node = name.removeprefix(NODE_PREFIX)
    return node if name.startswith(NODE_PREFIX) and not check_dns_subdomain(node) else ""


def _is_name_alone(wanted: User) -> bool:
    return not (wanted.uid or wanted.groups or wanted.extra)


def _is_own_node(user: User, wanted: User) -> bool:
    """Return whether a pod's service account is impersonating the pod's own node."""
    node = _node_of(wanted.name)
    own = user.extra.get(NODE_OF_POD)
    return bool(node and _account_of(user.name) and own == (node,) and _is_name_alone(wanted))


def _is_node(_: User, wanted: User) -> bool:
    return bool(_node_of(wanted.name)) and _is_name_alone(wanted)


def _is_account(_: User, wanted: User) -> bool:
    return _account_of(wanted.name) is not None and _is_name_alone(wanted)


def _is_other(_: User, wanted: User) -> bool:
    return not _node_of(wanted.name) and _account_of(wanted.name) is None


@attrs.frozen
class _Mode:
    name: str
    """Empty for the classic mode."""
    applies: Callable[[User, User], bool]
    """Whether the mode applies, given the user and the user to impersonate."""

    @property
    def verb(self) -> str:
        return f"impersonate:{self.name}" if self.name else "impersonate"

    def needs(self, wanted: User) -> Iterator[tuple[Attributes, str]]:
        """Yield the permissions needed to act as `wanted`, or a reason why nobody may."""
        verb, group = self.verb, "authentication.k8s.io"
        own = group if self.name else ""
        node = self.name and _node_of(wanted.name)
        account = _account_of(wanted.name)
        if node:
            node = "*" if self.name == "associated-node" else node
            yield Attributes(verb, own, "nodes", name=node), ""
        elif account:
            yield Attributes(verb, own, "serviceaccounts", "", *account), ""
        else:
            yield Attributes(verb, own, "users", name=wanted.name), ""
        if wanted.uid:
            yield Attributes(verb, group, "uids", name=wanted.uid), ""
        for name in wanted.groups:
            yield Attributes(verb, own, "groups", name=name), self.name and _never_group(name)
        for key, values in wanted.extra.items():
            for value in values:
                never = self.name and _never_extra(key, value)
                yield Attributes(verb, group, "userextras", key, name=value), never


def _never_group(name: str) -> str:
    if not name:
        return "impersonating the empty string group is not allowed"
    return "impersonating the system:masters group is not allowed" if name == MASTERS else ""


def _never_extra(key: str, value: str) -> str:
    if not key:
        return "impersonating the empty string key in extra is not allowed"
    errors: list[FieldError] = []
    domain_prefixed_path(key, "extra.key", errors)
    if errors:
        told = "; ".join(f"{each.field}: {each.body()}" for each in errors)
        return f"impersonating an invalid key in extra is not allowed: {told}"
    return "" if value else "impersonating the empty string value in extra is not allowed"


MODES: Final = (
    _Mode("associated-node", _is_own_node),
    _Mode("arbitrary-node", _is_node),
    _Mode("serviceaccount", _is_account),
    _Mode("user-info", _is_other),
    _Mode("", lambda *_: True),
)


class Impersonator:
    """Authorizes impersonation, trying first the mode that last succeeded for each user."""

    def __init__(self, authorizer: Authorizer) -> None:
        self._authorizer = authorizer
        self._last: OrderedDict[str, _Mode] = OrderedDict()

    async def become(self, user: User, wanted: User, asked: Attributes) -> tuple[User, str]:
        """Check whether `user` may act as `wanted` for the request `asked`.

        Returns the user to act as, and the verb of the constrained mode that allowed it, or "".
        Raises ApiError 403 with the refusal of the first mode that applies.
        """
        last = self._last.get(user.name)
        modes = MODES if last is None else (last, *(mode for mode in MODES if mode != last))
        refused: ApiError | None = None
        for mode in modes:
            if not mode.applies(user, wanted):
                continue
            try:
                await self._require(user, wanted, asked, mode)
            except ApiError as error:
                refused = refused or error
                continue
            self._last[user.name] = mode
            self._last.move_to_end(user.name)
            if len(self._last) > REMEMBERED_MAX:
                self._last.popitem(last=False)
            return _complete(wanted, mode), mode.verb if mode.name else ""
        assert refused is not None, "the last mode always applies"
        raise refused

    async def _require(self, user: User, wanted: User, asked: Attributes, mode: _Mode) -> None:
        if mode.name:
            await self._ask(user, asked._replace(verb=f"impersonate-on:{mode.name}:{asked.verb}"))
        for need, never in mode.needs(wanted):
            if never:
                raise refusal(user, need, never)
            await self._ask(user, need)

    async def _ask(self, user: User, need: Attributes) -> None:
        decision = await self._authorizer.decide(user, need)
        if not decision.allowed:
            raise refusal(user, need, decision.reason)


def _complete(wanted: User, mode: _Mode) -> User:
    """Add the groups that such a user always has."""
    groups = wanted.groups
    account = _account_of(wanted.name)
    if account and not groups:
        groups = "system:serviceaccounts", f"system:serviceaccounts:{account[0]}"
    elif mode.name and _node_of(wanted.name):
        groups = (NODES,)
    if wanted.name == ANONYMOUS.name:
        everyone = UNAUTHENTICATED
    else:
        everyone = UNAUTHENTICATED if UNAUTHENTICATED in groups else AUTHENTICATED
    return wanted._replace(groups=groups if everyone in groups else (*groups, everyone))
