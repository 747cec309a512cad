"""Records in etcd which cluster owns the objects below a prefix.

Certificates, tokens and Service addresses are in the cluster's directory. A second cluster that
wrote to the same objects would break both.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

import attrs
import trio

from k8slite.apiserver.config import EtcdConfig
from k8slite.apiserver.store.base import prefix_end
from k8slite.apiserver.store.etcd.endpoints import open_endpoints
from k8slite.apiserver.store.etcd.messages import CREATE, TXN, VALUE
from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.host import Host
from raftkv.errors import KvError, UnknownOutcome

PATIENCE_SECONDS: Final = 10.0


class CannotUse(KvError):
    """etcd cannot be reached, or another cluster owns the prefix."""


async def claim(config: EtcdConfig, host: Host, owner: str, is_new: bool) -> None:
    """Make sure that `owner` owns the prefix. Raises CannotUse.

    An empty prefix is assigned to a new owner. An existing owner has lost its objects in that case.
    """
    if is_new:
        await _check_not_nested(config, host)
    root = _root(config)
    request = MESSAGES["TxnRequest"]()
    is_empty = {"target": CREATE, "key": root, "range_end": prefix_end(root), "create_revision": 0}
    request.compare.add(**is_empty)
    if is_new:
        put = MESSAGES["PutRequest"](key=_mark(config), value=owner.encode())
        request.success.add().request_put.CopyFrom(put)
    request.failure.add().request_range.key = _mark(config)
    result = await _ask(config, host, request)
    if result.succeeded and not is_new:
        raise CannotUse(
            f"it holds nothing below {config.prefix}, where this cluster had its objects: is it "
            "another etcd? If they are lost, restore a snapshot, or delete the cluster"
        )
    if result.succeeded:
        return
    found = result.responses[0].response_range.kvs
    if not found:
        whose = "objects that are not k8slite's, perhaps another Kubernetes'"
    elif found[0].value.decode() == owner:
        return
    else:
        whose = f"the objects of another cluster, {found[0].value.decode().partition(' ')[0]!r}"
    raise CannotUse(
        f"it holds {whose}, below {config.prefix}: give --etcd-prefix another one, or delete them: "
        f"etcdctl del --prefix {root.decode()}"
    )


async def _check_not_nested(config: EtcdConfig, host: Host) -> None:
    """Refuse a prefix below another cluster's, which would take our objects for its own."""
    prefixes = [config.prefix[:end] for end, letter in enumerate(config.prefix) if letter == "/"]
    request = MESSAGES["TxnRequest"]()
    for prefix in prefixes:
        request.success.add().request_range.key = _mark(attrs.evolve(config, prefix=prefix))
    result = await _ask(config, host, request)
    for prefix, response in zip(prefixes, result.responses, strict=True):
        for mark in response.response_range.kvs:
            raise CannotUse(
                f"{config.prefix} is below {prefix}, which holds the objects of another cluster, "
                f"{mark.value.decode().partition(' ')[0]!r}: give --etcd-prefix another one"
            )


async def delete(config: EtcdConfig, host: Host, owner: str) -> None:
    """Delete everything below the prefix if `owner` owns it. Raises CannotUse."""
    root = _root(config)
    request = MESSAGES["TxnRequest"]()
    request.compare.add(target=VALUE, key=_mark(config), value=owner.encode())
    everything = MESSAGES["DeleteRangeRequest"](key=root, range_end=prefix_end(root))
    request.success.add().request_delete_range.CopyFrom(everything)
    await _ask(config, host, request)


def _root(config: EtcdConfig) -> bytes:
    return f"{config.prefix}/".encode()


def _mark(config: EtcdConfig) -> bytes:
    """Return the key of the owner's name.

    It ends with a zero byte, like all keys hidden from readers.
    """
    return _root(config) + b"owner\0"


async def _ask(config: EtcdConfig, host: Host, request: Any) -> Any:
    """Send an idempotent request. Retries if the outcome is unknown."""
    async with open_endpoints(config.endpoints, host.net, config.tls, host.rng) as endpoints:
        try:
            with trio.fail_after(PATIENCE_SECONDS):
                while True:
                    with suppress(UnknownOutcome):
                        return await endpoints.write(TXN, request)
        except trio.TooSlowError:
            why = "; ".join(f"{where}: {why}" for where, why in endpoints.problems.items())
            raise CannotUse(f"no answer within {PATIENCE_SECONDS:g} s: {why}") from None
        except KvError as error:
            raise CannotUse(str(error)) from error
