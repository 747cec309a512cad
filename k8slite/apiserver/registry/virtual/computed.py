"""Responses with objects that are computed and not stored."""

from __future__ import annotations

from collections.abc import Sequence

import orjson

from k8slite.api.meta import Obj
from k8slite.api.tables import partial_metadata, to_table
from k8slite.apiserver.http.message import Response
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.negotiation import NegotiatedFormat


def answer(call: Call, form: NegotiatedFormat, found: Sequence[Obj], *, is_list: bool) -> Response:
    """Respond with the objects in `found`, or with the only one, in the negotiated form."""
    kind = call.kind
    response: Obj
    if form.style == "table":
        response = to_table(kind, found, call.context.now(), {}, form.include_object)
        response["apiVersion"] = f"meta.k8s.io/{form.version}"
    else:
        items = [partial_metadata(o) for o in found] if form.style == "metadata" else [*found]
        listed = "PartialObjectMetadataList" if form.style == "metadata" else kind.list_kind
        group = f"meta.k8s.io/{form.version}" if form.style == "metadata" else kind.api_version
        whole: Obj = {"kind": listed, "apiVersion": group, "metadata": {}, "items": items}
        response = whole if is_list else items[0]
    return form.response(200, orjson.dumps(response))
