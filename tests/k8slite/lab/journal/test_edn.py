"""EDN: its forms, its mistakes, and that the fast reader agrees with the parser."""

import json
import random

import pytest

from k8slite.lab.journal import edn
from k8slite.lab.journal.edn import EdnError, Keyword, read_value, read_values, written

FORMS = {
    "nil": None,
    "true": True,
    "-12": -12,
    "+7N": 7,
    "0x1f": 31,
    "1.5e3M": 1500.0,
    "1/3": "1/3",
    "##Inf": "##Inf",
    "123456789012345678901234567890": 123456789012345678901234567890,
    ":timed-out?": "timed-out?",
    ":jepsen.db/nil": "jepsen.db/nil",
    "nilly": "nilly",
    "java.net.Socket$2": "java.net.Socket$2",
    r"\newline": "\n",
    r"\"": '"',
    r'"a, [:b] \"} {\" ;nil \u00e9"': 'a, [:b] "} {" ;nil é',
    '"two\n lines"': "two\n lines",
    "[ [:r 1 nil][:r 2 (3 4)] ]": [["r", 1, None], ["r", 2, [3, 4]]],
    "#{1 #_2 3}": [1, 3],
    "#{}": [],
    '{"n1" #{"n2"}, 3 {}}': {"n1": ["n2"], "3": {}},
    "[{:a 1} {:b nil}]": [{"a": 1}, {"b": None}],
    '#inst "2020-01-01"': "2020-01-01",
    "#error{:via [1] ; why\n}": {"via": [1]},
    "#:db{:id 1}": {"id": 1},
}


def values(text):
    return [value for _, value in read_values(text)]


def outcome(text):
    try:
        return json.dumps(list(read_values(text)))
    except EdnError as error:
        return str(error), error.at


@pytest.mark.parametrize(("form", "value"), FORMS.items(), ids=range(len(FORMS)))
def test_a_form_has_its_value_wherever_it_stands(form, value):
    assert read_value(form, 0) == (value, len(form))
    one = f"{{:value {form}, :f :read}}"
    for text in (
        f"{one}\n" * 3,
        f"[{one},{one} {one}]",
        f"; hi\n({f'#jepsen.history.Op{one}' * 3})",
    ):
        assert values(text) == [{"value": value, "f": "read"}] * 3


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("{:a 1", "never closed"),
        ("[{:a 1}", "closing ] is missing"),
        ("[{:a 1}] {:a 1}", "more after"),
        ("{:a} {:a 1}", "has no value"),
        ("{:a [1)} {:a 1}", "out of place"),
        ('{:a "b}', "does not end"),
        (r'{:a "\q"} {:a 1}', "not a valid string"),
        ("{:a " + "9" * 5000 + "} {:a 1}", "not a valid string or number"),
        ("{:a " + "[" * 200 + "]" * 200 + "} {:a 1}", "nested"),
        ("{:a " + "(" * 100_000, "nested"),
        ("#_" * 100_000, "nested"),
        ("#a " * 100_000, "nested"),
        ("#a #_" * 100_000, "nested"),
    ],
    ids=range(13),
)
def test_a_mistake_is_refused(text, words):
    with pytest.raises(EdnError, match=words):
        values(text)


def test_keys_that_are_maps_do_not_swell():
    assert len(str(values("{" * 60 + ":a 1" + "} 1" * 59 + "}"))) < 1000


def test_what_is_written_is_read():
    assert written({Keyword("f"): [Keyword("r"), Keyword("a b"), None]}) == '{:f [:r "a b" nil]}'
    assert values(written({"all": list(FORMS.values())})) == [{"all": list(FORMS.values())}]


def test_usual_operations_need_no_parser(monkeypatch):
    parsed = []
    monkeypatch.setattr(edn, "read_value", lambda *at: parsed.append(at) or read_value(*at))
    line = '#jepsen.history.Op{:f :txn, :value [[:r 1 nil] [:r 2 (1)]], :error {:why #{"no"}}}\n'
    text = line * 3000
    assert len(values(text)) == 3000
    assert min(at for _, at, *_ in parsed) == len(text) - len(line)


@pytest.mark.long
def test_damaged_texts_are_read_as_the_parser_alone_reads_them(monkeypatch):
    chance, forms = random.Random(0), [*FORMS, *["[[:append 1 2] [:r 3 nil]]"] * 20]
    pieces = [*'[](){}#:;,"\\ \n_1.e-\0\1\x1c\xa0', "nil", "#{", "} {", "NaN", '"map":', "#a"]
    texts = []
    for _ in range(4000):
        text = "\n".join(f"{{:a {chance.choice(forms)} :b {chance.choice(forms)}}}" for _ in "1234")
        for _ in range(chance.randrange(4)):
            at = chance.randrange(len(text))
            text = text[:at] + chance.choice(pieces) + text[at + chance.randrange(2) :]
        texts.append(text)
    monkeypatch.setattr(edn, "CHUNK_CHARACTERS", 80)
    fast = [outcome(text) for text in texts]
    monkeypatch.setattr(edn, "_rewrite", lambda text, _: ({}, len(text)))
    for text, read in zip(texts, fast, strict=True):
        assert read == outcome(text), text
    assert 0.2 < sum(isinstance(each, str) for each in fast) / len(fast) < 0.8
