"""Identifies the sender of a request before it enters the API pipeline."""

from __future__ import annotations

from k8slite.api.kinds import Kind
from k8slite.api.status import ApiError
from k8slite.apiserver.auth.accounts import CREDENTIAL
from k8slite.apiserver.auth.authorize import attributes_of
from k8slite.apiserver.auth.impersonation import Impersonator, wanted_user
from k8slite.apiserver.http.message import Request
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.user import ANONYMOUS, User
from k8slite.lab.injection.api.server_access import ServerAccess


async def identify(parts: ServerAccess, request: Request, info: RequestInfo) -> User:
    """The user as whom a request acts. It is anonymous if the pipeline is going to refuse it."""
    try:
        at = request.received_at or parts.host.now()
        user = await parts.authenticator.authenticate(request, at)
        wanted = wanted_user(request)
        if wanted is not None:
            user, _ = await Impersonator(parts.authorizer).become(user, wanted, attributes_of(info))
    except ApiError:
        return ANONYMOUS
    return user


def credential_of(user: User) -> str:
    """Return the token or certificate ID, which distinguishes an operator's replicas."""
    return "".join(user.extra.get(CREDENTIAL, ()))


def kind_of(parts: ServerAccess, info: RequestInfo) -> Kind | None:
    return parts.kinds.find(info.group, info.version, info.resource)


def names_of(kind: Kind | None) -> frozenset[str]:
    """All names by which kubectl knows a kind, in lower case."""
    if kind is None:
        return frozenset()
    names = (kind.plural, kind.singular or kind.kind, kind.kind, *kind.short_names)
    return frozenset(f"{name}{group}".lower() for name in names for group in ("", f".{kind.group}"))
