"""Opens a client on this machine's network. Simulations call `open_client` with their own."""

from __future__ import annotations

import random
from contextlib import AbstractAsyncContextManager

from raftkv.base.host import Address, Tls, parse_address
from raftkv.base.linux import host
from raftkv.base.linux.host import TcpNet
from raftkv.base.renewal import renewing
from raftkv.client.client import KvClient, open_client


def load_tls(*, ca: str, certificate: str, key: str, require_client: bool = True) -> Tls:
    """Load an identity from three PEM files. New connections use the files as they are then.

    With `require_client`, a server refuses clients without a certificate of the same CA.
    Raises OSError or ssl.SSLError.
    """
    return renewing(
        (ca, certificate, key),
        lambda: host.load_tls(
            ca=ca, certificate=certificate, key=key, require_client=require_client
        ),
    )


def connect(
    *endpoints: str | Address, tls: Tls | None = None, user: str | None = None, password: str = ""
) -> AbstractAsyncContextManager[KvClient]:
    """Open a client of the members at these addresses: `HOST:PORT`, or several with commas.

    One member that answers is enough. Requests wait for one, so limit them with `trio.fail_after`.
    `tls` comes from `load_tls`. `user` and `password` are for a store with users.
    Raises ValueError for a malformed address.
    """
    addresses: list[Address] = []
    given: tuple[object, ...] = endpoints
    for endpoint in given:
        if isinstance(endpoint, Address):
            addresses.append(endpoint)
        elif not isinstance(endpoint, str):
            raise ValueError(f"give each address as an argument of its own, not as {endpoint!r}")
        elif "://" in endpoint:
            raise ValueError(f"{endpoint!r} is a URL: give HOST:PORT, and `tls` for encryption")
        else:
            addresses += [parse_address(part.strip()) for part in endpoint.split(",")]
    if not addresses:
        raise ValueError('give the address of a member, as in connect("127.0.0.1:2379")')
    return open_client(
        addresses, TcpNet(), tls=tls, rng=random.Random(), user=user, password=password
    )
