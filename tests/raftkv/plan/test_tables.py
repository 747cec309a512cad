"""Tables of round trips as people have them: each means the same, or is refused with its cause."""

import pytest

from raftkv.bench.sites.round_trips import read_round_trips

FULL = ",a,b,c\na,{0},64.5,76\nb,64.5,{0},128\nc,76,128,{0}\n"
UPPER = ",a,b,c\na,{0},64.5,76\nb,{0},{0},128\nc,{0},{0},{0}\n"
LOWER = "from/to,a,b,c\na,{0},{0},{0}\nb,64.5,{0},{0}\nc,76,128,{0}\n"
MATRIX, PAIRS = FULL.format(""), "a,b,64.5\na,c,76\nb,c,128\n"
SECONDS = ",a,b,c\na,,0.0645,0.076\nb,,,0.128\n"
SAME = [
    *(FULL.format(mark) for mark in ("", "NA", "x", "X", "-", "—", "0", "#N/A", "self", "\\")),
    *(half.format(mark) for half in (UPPER, LOWER) for mark in ("", "0", "0.0", "-", "x", "NaN")),
    *(
        title + table + note
        for table in (MATRIX, PAIRS, "from,to,rtt\n" + PAIRS)
        for title, note in (
            ("Latency (ms),,,\n", ""),
            ("Bob's US sites; pinged every 10 seconds\n\n", ""),
            ("Round trips\nMeasured,2024\n,,,\n", "\nSource: our pings, August\n"),
        )
    ),
    "Latency in seconds\n" + SECONDS,
    "# unit: s\n" + SECONDS,
    "RTT [s]" + SECONDS,
    SECONDS + "All values in seconds\n",
    ",a,b (ms),c (s)\na,,64.5,0.076\nb,,,0.128\n",
    ",a,b,c\na,,64.5 ms,0.076 s\nb,,,128000µs\n",
    "from,to,rtt_s\na,b,0.0645\na,c,7.6E-02\nb,c,128ms\n",
    "from,to,time,unit\na,b,64.5,ms\na,c,0.076,s\nb,c,128,ms\n",
    ",from,to,min,avg,max\n0,a,b,1,64.5,99\n1,a,c,1,76,99\n2,b,c,1,128,999\n",
    "a,b,ms\n" + PAIRS,
    "Latency, ms\n" + MATRIX.replace(",", ";").replace(".", ","),
    "from;to;seconds\na;b;0,0645\na;c;0,076\nb;c;0,128\n",
    MATRIX.replace(",", "\t"),
    MATRIX.replace("64.5", '"64,5"'),
    MATRIX[1:],
    MATRIX + "Average,70,96,102\n",
    "c,b,a,site,note\n76,64.5,0,a,ok\n128,0,64.5,b,\n0,128,76,c,old\n",
    "ms,,to,from\n64.5,,b,a\n76,,c,a\n128,,c,b\n",
    "".join(f",,{line}\n" for line in MATRIX.splitlines()),
    FULL.format("-").replace(",", "   "),
    PAIRS.replace(",", " "),
    "## Ours\n\n|   | a | b | c |\n|---|--:|:-:|---|\n| **a** | - | 64.5 | 76 |\n| b | | | 128 |\n",
    "from | to | ms\n--- | --- | ---\n" + PAIRS.replace(",", " | "),
]


@pytest.mark.parametrize("text", SAME)
def test_every_layout_gives_the_same_round_trips(text):
    found = read_round_trips(text, is_yaml=False).seconds
    expected = {"ab": 0.0645, "ac": 0.076, "bc": 0.128}
    assert {"".join(sorted(pair)): time for pair, time in found.items()} == pytest.approx(expected)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("x,y,0.3\nx,z,70\ny,z,71", 0.0003),
        ("from,to,ms\nx,y,0.06", 0.00006),
        (",x,y\nx,x,5\ny,5,x", 0.005),
        ("x,y,0.6\nx,z,0.3\ny,z,0.7", 0.0006),
    ],
)
def test_close_sites_and_odd_names_are_no_mistake(text, seconds):
    assert read_round_trips(text, is_yaml=False).between("x", "y") == pytest.approx(seconds)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (SECONDS, "line 2: '0.0645' from a to b may be seconds .* write 0.0645s or"),
        ("a,b,0.15\na,c,0.2\nb,c,0.25", "line 1: '0.15' from a to b may be seconds"),
        (",a,b,c\na,,64,0.176\nb,,,0.128", "line 2: '0.176' from a to c may be seconds"),
        (",a,b\na,,0.164\nb,164,", "line 2: '0.164' from a to b contradicts line 3: '164'"),
        (",a,b,c\na,64,76\nb,128\nc", "line 2: '64' from a to a .* shifted"),
        (",a,b,c\na,0,0,76\nb,0,0,128", "line 2: '0' from a to b may mean that it was not"),
        (",a,b,c\na,,64,5,76\nb,,,128", "line 2: .* '76' has none above it"),
        (",a,b,c\na,,64,76\nb,soon,,128", "line 3: 'soon' is no round trip"),
        ("In seconds\n" + MATRIX, "line 3: '64.5' is no round trip, as it means 64.5 s"),
        ("In seconds\nIn ms\n" + MATRIX, "line 1 .* and line 2 .* different units"),
        (",a,b (s)\na (ms),,1\nb,,", "line 2: the row and the column of '1'"),
        ("One-way delay\n" + MATRIX, "line 1: 'One-way delay' .* double"),
        ("from,to,may,june\na,b,1,2", "line 1: which of .* is the round trip"),
        ("a,b,c\n0,64,76\n64,0,128\n76,128,0", "line 2: it begins with '0'"),
        ("a,c,soon\n" + PAIRS, "line 1: 'soon' is no round trip"),
        (PAIRS + "c,d,18,5", "line 4: expected two sites and a time"),
        (PAIRS + "c;d;18", "line 4: expected two sites and a time"),
    ],
)
def test_what_is_ambiguous_is_refused_with_its_line_and_value(text, problem):
    with pytest.raises(ValueError, match=problem):
        read_round_trips(text, is_yaml=False)
