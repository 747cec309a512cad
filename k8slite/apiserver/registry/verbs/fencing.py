"""Checks that the author of a write still holds its leader election Lease (see
`k8slite.api.fencing`).

The watch cache gives the revision at which the Lease was as claimed. The write's transaction
requires that revision. So the store decides, in the order of its log. A stale cache can cause a
retry, but never a write by a former leader.
"""

from __future__ import annotations

from k8slite.api.fencing import CLAIM_HEADER, LEADERSHIP_LOST, Claim
from k8slite.api.kinds import LEASES
from k8slite.api.status import ApiError, bad_request
from k8slite.apiserver.objects import storage_key
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.store.base import Unchanged
from raftkv.base.reports import report

HEADER = CLAIM_HEADER.lower().encode()


async def claimed(call: Call) -> tuple[Unchanged, ...]:
    """Return the conditions for the transaction of this call's write.

    Raises ApiError 409 if its author has lost the Lease, and 400 for an invalid header.
    """
    text = call.request.header(HEADER)
    if not text:
        return ()
    try:
        claim = Claim.decode(text)
    except ValueError:
        raise bad_request(f"{CLAIM_HEADER}: expected NAMESPACE/NAME TRANSITIONS HOLDER") from None
    found = _look(call, claim)
    if found is None:
        await call.context.watch_cache.wait_fresh()
        found = _look(call, claim)
    if found is None:
        where = f"{claim.namespace}/{claim.name}"
        text = f"{claim.holder} does not hold the lease {where} any more, so this is not written"
        raise ApiError(409, LEADERSHIP_LOST, text)
    return (found,)


def report_write(call: Call, revision: int) -> None:
    """Report a committed write if it claimed a Lease, so that experiments can check its order."""
    text = call.request.header(HEADER)
    if text:
        claim = Claim.decode(text)
        lease, term = f"{claim.namespace}/{claim.name}", claim.transitions
        report("leaseWrite", lease=lease, holder=claim.holder, revision=revision, transitions=term)


def _look(call: Call, claim: Claim) -> Unchanged | None:
    entry = call.context.watch_cache.cache(LEASES).get(claim.namespace, claim.name)
    if entry is None or not claim.holds(entry.parsed()):
        return None
    return Unchanged(storage_key(LEASES, claim.namespace, claim.name), entry.revision)
