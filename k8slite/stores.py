"""Write a store for the API server, and test it with the suite that the built-in stores pass.

Names are imported when they are first used, so that only `StoreSuite` needs pytest.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftkv.base.exports import lazily

if TYPE_CHECKING:
    from k8slite.apiserver.store.base import (
        ANY,
        Batch,
        Change,
        Changed,
        Item,
        Page,
        Store,
        Unchanged,
        Watch,
        Write,
        prefix_end,
    )
    from k8slite.cluster.settings.store_backends import StoreBackend, StoreSettings
    from k8slite.testing.store_suite import StoreSuite
    from raftkv.errors import Compacted, FutureRevision, NotApplied, UnknownOutcome
else:
    __getattr__ = lazily(__name__)

__all__ = [
    "ANY",
    "Batch",
    "Change",
    "Changed",
    "Compacted",
    "FutureRevision",
    "Item",
    "NotApplied",
    "Page",
    "Store",
    "StoreBackend",
    "StoreSettings",
    "StoreSuite",
    "Unchanged",
    "UnknownOutcome",
    "Watch",
    "Write",
    "prefix_end",
]
