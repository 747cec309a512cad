"""`raftkv plan` as users call it, with tables as they save them."""

import json

import pytest

from raftkv.bench.sites.round_trips import read_round_trips
from tests.raftkv.cli.support import raftkv

TABLES = {
    "lines.csv": "from,to,ms\nBerlin, São Paulo, 200\nberlin,oslo,18.5\noslo,sao_paulo,210ms\n",
    "excel.csv": "\ufeffsep=;\r\n;Oslo;São Paulo;\r\nBerlin;18,5;200;\r\nOslo;-;210;\r\n;;;\r\n",
    "both.tsv": "# ours\nberlin\toslo\t18\noslo\tberlin\t19\n"
    "berlin\tsao paulo\t0.2s\noslo\tsao paulo\t210\n",
    "map.yaml": "berlin: {oslo: 18.5, São Paulo: 200ms}\noslo:\n  sao-paulo: '210'  # measured\n",
}


@pytest.mark.sampled(2)
@pytest.mark.parametrize("name", TABLES)
def test_tables_are_read_as_people_save_them(tmp_path, name):
    (tmp_path / name).write_text(TABLES[name], "utf-16" if "yaml" in name else "utf-8", newline="")
    flags = ["--round-trips", str(tmp_path / name), "--leader", "Berlin", "-o", "json"]
    ran = raftkv("plan", "--sites", "berlin=1,oslo=1,São Paulo=1", *flags)
    (found,) = json.loads(ran.stdout)["placements"]
    assert found["commit"] == pytest.approx(0.0185 + 0.0017)
    assert found["losses"]["oslo"] == {"leader": "berlin", "commit": pytest.approx(0.2017)}


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("a,b,1\na,c,soon", "line 2: 'soon' is no round trip"),
        ("a,b,1\n\na,c", "line 3: expected two sites and a time"),
        ("a,b,-3", "line 1: '-3' is no round trip"),
        ('a,b,"1,200"', "thousands"),
        (",b\na,1,2", "line 2: a round trip needs the names of two sites"),
        ("# nothing", "no round trips"),
    ],
)
def test_a_mistake_in_a_table_is_named_with_its_line(text, problem):
    with pytest.raises(ValueError, match=problem):
        read_round_trips(text, is_yaml=False)


def test_a_table_with_too_many_sites_is_refused_at_the_first_excess_site():
    text = "".join(f"hub,site-{number},20\n" for number in range(400))
    with pytest.raises(ValueError, match="line 300: the table has more than 300 sites"):
        read_round_trips(text, is_yaml=False)


@pytest.mark.parametrize(
    ("flags", "advice"),
    [
        ("--sites londn=2,tokyo=1", "did you mean london?"),
        ("--sites london=2,zone-a=1", "--round-trips FILE"),
        ("--sites london=x", "SITE=N"),
        ("--leader tokyo", "no voter is in tokyo"),
        ("--slow-disk zone-a-9=5ms", "the members are zone-a-1"),
        ("--slow-disk zone-a=5", "needs its unit"),
        ("--report /nowhere/plan.html", "/nowhere is not a directory"),
        ("--round-trips /nowhere.csv", "No such file"),
        ("--round-trips /dev/zero", "/dev/zero: it is larger than 1 MiB"),
    ],
)
def test_a_wrong_flag_is_refused(flags, advice):
    ran = raftkv("plan", *flags.split())
    assert (ran.returncode, ran.stdout, advice in ran.stderr) == (2, "", True), ran.stderr


def test_names_stay_text_in_the_report(tmp_path):
    (tmp_path / "t.csv").write_text("a<img>,b,5\n")
    flags = ["--round-trips", str(tmp_path / "t.csv"), "--report", str(tmp_path / "plan.html")]
    assert "Two sites are not enough" in raftkv("plan", "--sites", "a<img>=2,b=1", *flags).stdout
    page = (tmp_path / "plan.html").read_text()
    assert ("<img>" in page, "a&lt;img&gt;=2" in page) == (False, True)


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
def test_real_members_are_as_far_apart_as_their_sites(tmp_path):
    flags = "--sites london=1,frankfurt=1,washington=1 --leader london --learners tokyo=1"
    flags += " --client-sites toronto --slow-disk frankfurt=30ms --measure -o json"
    ran = raftkv("plan", *flags.split(), "--dir", str(tmp_path))
    assert ran.returncode == 0, ran.stderr
    measured = json.loads(ran.stdout)["placements"][0]["routes"][0]["measured"]
    assert measured["commit"] > 0.082 + 0.013 + 0.030 - 0.002  # A busy machine only adds to it.
    assert measured["read"] > 0.082 + 0.013 - 0.002
    assert list(tmp_path.iterdir()) == []
