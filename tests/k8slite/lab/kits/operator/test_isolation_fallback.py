"""Only an operator that does not run in its own namespaces is retried on the host network."""

import pytest

from k8slite.lab.kits.operator.explorer import campaign
from k8slite.lab.kits.operator.explorer.findings import Bug
from k8slite.lab.kits.operator.explorer.learning import FailsWithoutFault, NoBaseline


@pytest.mark.parametrize(
    ("oracle", "isolated"),
    [
        ("alive", [False, True, False]),
        ("clean-deletion", [False, True]),
        ("settles", [False, True]),
    ],
)
async def test_a_bug_of_the_operator_is_not_blamed_on_its_isolation(oracle, isolated, monkeypatch):
    attempts = []

    async def learn(self, quiet):
        attempts.append(self.isolated)
        if len(attempts) == 1:
            raise NoBaseline("address in use", campaign.FIXED_PORT)
        raise FailsWithoutFault(Bug(oracle, "Without any fault, it fails.", ()))

    monkeypatch.setattr(campaign.Campaign, "_learn", learn)
    monkeypatch.setattr(campaign, "setup_of", lambda spec, files: [])
    monkeypatch.setattr(campaign, "why_no_namespaces", lambda: "")
    with pytest.raises(FailsWithoutFault):
        await campaign.Campaign(None, {}, 1, lambda line: None)._learn_how_to_run(1.0)
    assert attempts == isolated
