"""Feature gates."""

from __future__ import annotations

import pytest

from k8slite.apiserver.features import enabled_by
from tests.k8slite.apiserver.support import open_session, open_test_apiserver

GATE = "MaxUnavailableStatefulSet"
SETS = "/apis/apps/v1/namespaces/default/statefulsets"


@pytest.mark.parametrize(("flag", "why"), [("Other=true", f"can: {GATE}"), (GATE, "=true or")])
def test_a_wrong_flag_is_refused_with_what_is_right(flag: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        enabled_by(flag)


@pytest.mark.parametrize(
    ("flag", "created", "status_of_zero"),
    [("", None, 200), (f"{GATE}=false", None, 200), (f"{GATE}=true", 3, 422)],
)
async def test_max_unavailable_of_a_stateful_set_needs_its_gate(
    flag: str, created: int | None, status_of_zero: int
) -> None:
    pod = {"containers": [{"name": "c", "image": "i"}]}
    spec = {
        "selector": {"matchLabels": {"a": "b"}},
        "template": {"metadata": {"labels": {"a": "b"}}, "spec": pod},
        "updateStrategy": {"rollingUpdate": {"maxUnavailable": 3}},
    }
    async with (
        open_test_apiserver(features=enabled_by(flag)) as server,
        open_session(server) as session,
    ):
        _, made = await session.call("POST", SETS, {"metadata": {"name": "db"}, "spec": spec})
        rolling = made["spec"]["updateStrategy"]["rollingUpdate"]
        assert rolling.get("maxUnavailable") == created
        rolling["maxUnavailable"] = 0
        assert (await session.call("PUT", f"{SETS}/db", made))[0] == status_of_zero
