"""Responses in protobuf and YAML, for clients that accept nothing else."""

from __future__ import annotations

import pytest
import trio
import yaml

from k8slite.api.encoding.protobuf_reader import read_envelope, read_object
from k8slite.api.encoding.protobuf_writer import encode
from k8slite.api.kinds import CONFIG_MAPS, KINDS
from k8slite.api.meta import Obj
from k8slite.api.schema import get_type, type_of
from k8slite.apiserver.objects import storage_kind
from k8slite.apiserver.request.negotiation import NegotiatedFormat
from tests.k8slite.apiserver.support import Session, both_protocols, config_map

pytestmark = both_protocols(pytest.mark.long)

MAPS = "/api/v1/namespaces/default/configmaps"
PROTOBUF = "application/vnd.kubernetes.protobuf"


async def asked(session: Session, path: str, accept: str = PROTOBUF) -> tuple[int, bytes]:
    status, _ = await session.call("GET", path, accept=accept)
    assert session.headers["content-type"] == accept.partition(",")[0]
    return status, session.text


def read(body: bytes, type_name: str = "") -> Obj:
    type_ = get_type(type_name) if type_name else type_of(CONFIG_MAPS)
    assert type_ is not None
    envelope = read_envelope(body)
    return {"kind": envelope.kind, **read_object(type_, envelope.raw)}


async def test_protobuf(session: Session) -> None:
    await session.call("POST", MAPS, config_map("a"))
    status, body = await asked(session, f"{MAPS}/a")
    assert status == 200
    assert read(body)["metadata"]["name"] == "a"
    status, body = await asked(session, f"{MAPS}/b")
    answer = read(body, "meta.v1.Status")
    assert (status, answer["kind"], answer["reason"]) == (404, "Status", "NotFound")
    status, body = await asked(session, MAPS)
    assert read_envelope(body).kind == "ConfigMapList"
    assert read_envelope(body).raw.count(b"kubernetes.io") == 0


async def test_kept_messages_say_what_json_says(session: Session) -> None:
    await session.call("POST", MAPS, config_map("b"))
    for method, target, text in (("POST", MAPS, "old"), ("PUT", f"{MAPS}/a", "new")):
        await session.call(method, target, {"metadata": {"name": "a"}, "data": {"k": text}})
        for path in (f"{MAPS}/a", MAPS, f"{MAPS}?limit=1", f"{MAPS}?labelSelector=none"):
            _, plain = await session.call("GET", path)
            assert await asked(session, path) == (200, encode(plain))


def test_an_entry_needs_only_one_message() -> None:
    served = [
        storage_kind(kind).resource
        for kind in KINDS
        if NegotiatedFormat(binary=True).uses_messages(kind)
    ]
    assert len(served) == len(set(served)) > 50


AGENT = "*/*\r\nUser-Agent: "


@pytest.mark.parametrize(
    ("path", "accept", "begins", "ends"),
    [
        # Go's encoder ends each object with a line break; some clients compare whole answers.
        (f"{MAPS}/a", "*/*", b'{"kind":"ConfigMap"', b"}\n"),
        (MAPS, "*/*", b'{"kind":"ConfigMapList"', b"]}\n"),
        (f"{MAPS}/b", "*/*", b'{"kind":"Status"', b"}\n"),
        ("/apis", "*/*", b'{"kind":"APIGroupList"', b"}\n"),
        ("/openapi/v3", f"{AGENT}curl/8.1", b'{"paths":{', b"}"),
        # Browsers and curl get it indented, and without that line break.
        (f"{MAPS}/a?pretty=true", "*/*", b'{\n  "kind": "ConfigMap"', b"\n}"),
        (f"{MAPS}/a", "application/json;pretty=1", b'{\n  "kind": "ConfigMap"', b"\n}"),
        (f"{MAPS}/b", f"{AGENT}curl/8.1", b'{\n  "kind": "Status"', b"\n}"),
        ("/api", f"{AGENT}Mozilla/5.0 (X11)", b'{\n  "kind": "APIVersions"', b"\n}"),
        (f"{MAPS}?pretty=0", f"{AGENT}Wget/1", b'{"kind":"ConfigMapList"', b"}\n"),
        ("/version", "*/*", b'{\n  "major": "1"', b"\n}"),
    ],
)
async def test_how_json_is_laid_out(
    session: Session, path: str, accept: str, begins: bytes, ends: bytes
) -> None:
    await session.call("POST", MAPS, config_map("a"))
    await session.call("GET", path, accept=accept)
    assert session.text.startswith(begins)
    assert session.text.endswith(ends)
    assert session.headers["date"].endswith(" GMT")


METADATA = "as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
TABLE = "as=Table;g=meta.k8s.io;v=v1"
JSON = "application/json"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


@pytest.mark.parametrize(
    ("accept", "built_in", "custom", "refusal"),
    [
        (f"{PROTOBUF},{JSON}", PROTOBUF, JSON, PROTOBUF),  # client-go's clients of built-in kinds
        (f"{JSON},{PROTOBUF}", JSON, JSON, JSON),
        (f"{JSON};q=0.5,{PROTOBUF}", PROTOBUF, JSON, PROTOBUF),
        (f"*/*,{PROTOBUF}", PROTOBUF, JSON, PROTOBUF),
        (f"a/b,{JSON}", JSON, JSON, JSON),
        (f"{PROTOBUF};{TABLE},{JSON};{TABLE},{JSON}", JSON, JSON, JSON),
        (f"{PROTOBUF};{METADATA},{JSON};{METADATA},{JSON}", PROTOBUF, PROTOBUF, JSON),
        (
            f"application/yaml,{PROTOBUF}",
            "application/yaml",
            "application/yaml",
            "application/yaml",
        ),
        (f"{JSON};as=Nothing;g=meta.k8s.io;v=v1,{PROTOBUF}", PROTOBUF, 406, PROTOBUF),
        (f"{JSON};g=meta.k8s.io;v=v1", 406, 406, JSON),
    ],
)
async def test_the_first_type_that_can_be_made(
    accept: str, built_in: str, custom: str | int, refusal: str, session: Session
) -> None:
    schema = {"openAPIV3Schema": {"type": "object"}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    names = {"plural": "as", "kind": "A"}
    spec = {"group": "x.io", "scope": "Cluster", "names": names, "versions": versions}
    await session.call("POST", DEFINITIONS, {"metadata": {"name": "as.x.io"}, "spec": spec})
    with trio.fail_after(20):
        while (await session.call("GET", "/apis/x.io/v1/as"))[0] != 200:
            await trio.sleep(0.02)
    for path, expected in ((MAPS, built_in), ("/apis/x.io/v1/as", custom), (f"{MAPS}/b", refusal)):
        of_list = accept.replace("ObjectMetadata;", "ObjectMetadataList;")
        status, _ = await session.call(
            "GET", path, accept=accept if path.endswith("/b") else of_list
        )
        if expected == 406:
            assert status == 406
        else:
            assert session.headers["content-type"] == expected, path


async def test_a_watch_in_protobuf(session: Session) -> None:
    await session.call("POST", MAPS, config_map("a"))
    with trio.fail_after(20):
        await session.call("GET", f"{MAPS}?watch=1&timeoutSeconds=1", accept=PROTOBUF)
    assert session.headers["content-type"] == f"{PROTOBUF};stream=watch"
    size = int.from_bytes(session.text[:4], "big")
    frame = session.text[4 : 4 + size]
    assert frame.startswith(b"\x0a\x05ADDED\x12")
    assert read(frame[frame.index(b"k8s\0") :])["metadata"]["name"] == "a"


@pytest.mark.parametrize("path", [f"{MAPS}/a", MAPS, "/api/v1", "/version"])
async def test_yaml(session: Session, path: str) -> None:
    _, plain = await session.call("GET", path)
    _, body = await asked(session, path, "application/yaml")
    assert yaml.safe_load(body) == plain


async def test_no_watch_is_yaml(session: Session) -> None:
    path = "/api/v1/namespaces?watch=1"
    status, _ = await session.call("GET", path, accept="application/yaml")
    refused = yaml.safe_load(session.text)
    assert (status, refused["reason"]) == (406, "NotAcceptable")
    assert "application/json;stream=watch" in refused["message"]


async def test_what_rows_bring_with_them(session: Session) -> None:
    accept = f"{JSON};{TABLE}"
    for included, kind in (("Metadata", "PartialObjectMetadata"), ("Object", "ConfigMap")):
        await session.call("POST", MAPS, config_map("a"))
        _, table = await session.call("GET", f"{MAPS}?includeObject={included}", accept=accept)
        assert {row["object"]["kind"] for row in table["rows"]} == {kind}
    status, refused = await session.call("GET", f"{MAPS}?includeObject=All", accept=accept)
    assert (status, refused["message"]) == (
        400,
        'Unable to convert to Table as requested: includeObject: Invalid value: "All": '
        "must be 'Metadata', 'Object', 'None', or empty",
    )


async def test_what_is_only_asked_has_no_table(session: Session) -> None:
    review = {"spec": {"nonResourceAttributes": {"path": "/", "verb": "get"}}}
    path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
    table = "application/json;as=Table;v=v1;g=meta.k8s.io"
    assert (await session.call("POST", path, review, accept=table))[0] == 406
    both = f"{table},application/json"
    status, answer = await session.call("POST", path, review, accept=both)
    assert (status, answer["status"]["allowed"]) == (201, True)


async def test_conditions_say_their_type_though_it_is_empty(session: Session) -> None:
    """Go writes the empty field too, and clients and controllers rely on it."""
    path = "/api/v1/namespaces/default/status"
    patch = {"status": {"conditions": [{"message": "patched"}]}}
    _, answer = await session.call(
        "PATCH", path, patch, content_type="application/merge-patch+json"
    )
    (condition,) = answer["status"]["conditions"]
    assert (condition["type"], condition["status"], condition["message"]) == ("", "", "patched")
