"""Each bug of the model fails with its cause, and no harmless habit fails."""

import re

import pytest

from k8slite.lab.journal import LoadEnded
from tests.k8slite.lab.kits.history.model.runs import BUGS, HABITS, mistake, run

pytestmark = pytest.mark.simulated

CASES = {str(case): case for case in (*BUGS, *HABITS)}
every_case = pytest.mark.parametrize("case", CASES.values(), ids=CASES)


@pytest.mark.long
@every_case
def test_one_seed_gets_the_right_verdict(case):
    assert mistake(case, run(case, 0)) == ""


@pytest.mark.long
@every_case
@pytest.mark.campaign
def test_more_seeds_get_the_right_verdict(case):
    outcomes = {seed: run(case, seed) for seed in range(1, 6)}
    assert {seed: text for seed, each in outcomes.items() if (text := mistake(case, each))} == {}
    assert any(each.words in case.right for each in outcomes.values())


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("set: forgetful", r"all \d+ writes from before `kill db-0` are gone$"),
        ("set: lost", r"db-0 acknowledged (them|it|\d+ of them) while it was cut off"),
        ("lock: forgetful", r"two holders: .*; possible causes: `pause bystander`, `kill db-0`$"),
    ],
)
def test_a_failure_names_the_fault_of_the_application(name, words):
    assert re.search(words, run(CASES[name], 1).check.text)


def test_a_real_loss_is_declared_without_waiting_for_the_limit():
    check, journal, _ = run(CASES["set: forgetful"], 1)
    assert journal.duration - journal.of(LoadEnded)[0].t < 5  # on virtual time
    assert re.fullmatch(r"waited \S+ after healing", check.remark)
