"""Records in Secrets with service account tokens on which day the token was last used.

The controller that cleans up old tokens needs this. Every API server records the uses that it sees.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from k8slite.api.kinds import SECRETS
from k8slite.api.meta import copy, format_time
from k8slite.apiserver.auth.accounts import LAST_USED
from k8slite.apiserver.loops import rewrite
from k8slite.apiserver.request.call import Context
from k8slite.apiserver.watching.entry import Entry

QUEUE_MAX = 100
"""If the queue is full, the token's next use is recorded instead."""


async def run_token_uses(context: Context) -> None:
    """Record the first use of each token on each day. Runs until cancelled."""
    send, receive = trio.open_memory_channel[Entry](QUEUE_MAX)

    def used(entry: Entry) -> None:
        with suppress(trio.WouldBlock):
            send.send_nowait(entry)

    context.authenticator.watch_secret_tokens(used)
    async for entry in receive:
        new = copy(entry.parsed())
        new["metadata"].setdefault("labels", {})[LAST_USED] = format_time(context.now())[:10]
        await rewrite(context, SECRETS, entry, new)
