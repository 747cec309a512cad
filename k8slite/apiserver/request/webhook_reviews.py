"""Sends admission and conversion reviews to webhooks."""

from __future__ import annotations

import base64
import binascii

import orjson
import trio

from k8slite.api.meta import Obj
from k8slite.apiserver.outbound.backends import BackendError, place_of, refusal_words
from k8slite.apiserver.outbound.local_webhooks import local_place
from k8slite.apiserver.request.call import Context


async def ask_for_review(context: Context, config: Obj, review: Obj, seconds: int) -> Obj:
    """Return the webhook's response, a JSON object. Raises BackendError in client-go's words."""
    url = config.get("url") or ""
    try:
        ca = base64.b64decode(config.get("caBundle") or "").decode()
        local = local_place(context.config.local_webhooks, config, ca)
        place = local or place_of(context.watch_cache, config, ca, context.host.rng)
        url = place.url
        with trio.fail_after(seconds):
            answer = await context.backends.post(place, f"timeout={seconds}s", orjson.dumps(review))
    except trio.TooSlowError:
        raise BackendError(_post(url, seconds, "context deadline exceeded")) from None
    except (BackendError, binascii.Error, UnicodeDecodeError) as error:
        raise BackendError(_post(url, seconds, str(error))) from None
    if not 200 <= answer.status <= 206:
        raise BackendError(refusal_words(answer))
    try:
        found = orjson.loads(answer.body)
    except orjson.JSONDecodeError as error:
        raise BackendError(f"couldn't decode the webhook's answer: {error}") from None
    if not isinstance(found, dict):
        raise BackendError("the webhook's answer is no object")
    return found


def _post(url: str, seconds: int, reason: str) -> str:
    return f'Post "{url}?timeout={seconds}s": {reason}' if url else reason
