"""Links in HTML pages served through the apiserver's proxy."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from k8slite.apiserver.streaming.links import TAG_BYTES_MAX, LinkRewriter, turned

PREFIX = "/api/v1/namespaces/n/pods/p/proxy"


def turn(link: str) -> str:
    return turned(PREFIX, ("10.0.0.1:80", "localhost:8001"), link)


@pytest.mark.parametrize(
    ("link", "expected"),
    [
        ("/a?b=/c#d", f"{PREFIX}/a?b=/c#d"),
        ("/", f"{PREFIX}/"),
        ("a/b", "a/b"),
        ("?x", "?x"),
        ("http://10.0.0.1:80/a", f"{PREFIX}/a"),
        ("http://localhost:8001/a", f"{PREFIX}/a"),
        ("https://example.com/a", "https://example.com/a"),
        (f"{PREFIX}/a", f"{PREFIX}/a"),
        ("http://[", "http://["),
    ],
)
def test_links(link: str, expected: str) -> None:
    assert turn(link) == expected


PAGES = [
    (b'<a href="/x">t</a>', b'<a href="%s/x">t</a>'),
    (b"<IMG alt='/x' SRC='/y'/>", b"<IMG alt='/x' SRC='%s/y'/>"),
    (b"<form action=/go method=post>", b"<form action=%s/go method=post>"),
    (b'<p href="/x">1 < 2 <', b'<p href="/x">1 < 2 <'),
    (b'<!-- <a href="/x"> --><a href="/y">', b'<!-- <a href="/x"> --><a href="%s/y">'),
    (
        b'<script src="/s">"<a href=\'/x\'>"</script><a href="/y">',
        b'<script src="%s/s">"<a href=\'/x\'>"</script><a href="%s/y">',
    ),
    (b'<a title="a>b" href="/x', b'<a title="a>b" href="/x'),
]


@pytest.mark.mostly_long(2)
@pytest.mark.parametrize(("page", "expected"), PAGES)
@given(cuts=st.lists(st.integers(0, 60), max_size=6))
def test_pages_in_any_pieces(page: bytes, expected: bytes, cuts: list[int]) -> None:
    turner, at, out = LinkRewriter(turn), 0, b""
    for cut in sorted(cuts):
        out += turner.feed(page[at:cut])
        at = max(at, cut)
    out += turner.feed(page[at:]) + turner.end()
    assert out == expected.replace(b"%s", PREFIX.encode())


def test_a_tag_without_end_is_not_waited_for() -> None:
    turner = LinkRewriter(turn)
    page = b'<a href="' + b"x" * TAG_BYTES_MAX
    assert turner.feed(page) == page
    assert turner.feed(b'<a href="/x">') == b'<a href="/x">'
