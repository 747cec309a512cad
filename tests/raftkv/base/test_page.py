"""Text stays text in a page, and its policy allows exactly its own styles and scripts."""

import base64
import hashlib
import json
from html.parser import HTMLParser

from hypothesis import given, settings
from hypothesis import strategies as st

from raftkv.base import page as p

MARKUP = st.sampled_from(["</script>", "<!--", "<b>", '"', "'", "&amp;", "\ud800", "\x00"])
TEXTS = st.lists(MARKUP | st.text(max_size=3), min_size=1).map("".join).filter(bool)


class Parsed(HTMLParser):
    def __init__(self, source):
        super().__init__()
        self.elements = []
        self.feed(source.removeprefix("<!DOCTYPE html>").strip())

    def handle_starttag(self, tag, attrs):
        self.elements.append({"tag": tag, "text": "", **dict(attrs)})

    def handle_data(self, data):
        self.elements[-1]["text"] += data

    def shape(self):
        return [(element["tag"], list(element)) for element in self.elements]


def everything(text):
    parts = [p.badge(text), p.command(text), p.code(text), p.facts([(text, text)])]
    parts += [p.table([text], [[text]]), p.diff(["+" + text]), p.tag("i", title=text)]
    head = p.banner(text, text, text)
    return p.page(text, head, p.section(text, parts, note=text), data={"name": text})


@settings(max_examples=50, deadline=None, derandomize=True)
@given(TEXTS)
def test_no_text_adds_an_element_or_attribute(text):
    parsed = Parsed(everything(text).encode().decode())
    assert parsed.shape() == Parsed(everything("plain")).shape()
    (data,) = (each for each in parsed.elements if each.get("id") == "data")
    assert json.loads(data["text"]) == json.loads(json.dumps({"name": text}))


def test_the_policy_names_each_style_and_script_by_its_digest():
    elements = Parsed(p.page("title", style="p { margin: 1px }", script="let a = 1 < 2;")).elements
    (policy,) = (each["content"] for each in elements if "http-equiv" in each)
    sources = [each["text"] for each in elements if each["tag"] in ("style", "script")]
    assert policy.count("'sha256-") == len(sources) == 4
    for source in sources:
        digest = hashlib.sha256(source.encode())
        assert base64.b64encode(digest.digest()).decode() in policy
    assert policy.startswith("default-src 'none'")
    assert "connect-src" not in policy
