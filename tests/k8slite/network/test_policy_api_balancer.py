"""An egress rule opens the API servers' shared address only if it allows one of the servers."""

import pytest

from k8slite.network.policy.api_balancer import ApiBalancer
from k8slite.network.policy.plan import Allowed, Peers, Plan, Ports

SERVER = Peers("10.89.0.113/32")
API = (Ports("TCP", ((6443, 6443),)),)


@pytest.mark.parametrize(
    ("peers", "ports", "is_opened"),
    [
        (SERVER, API, True),
        (SERVER, None, True),
        (SERVER, (Ports("TCP", ((2381, 2381),)),), False),
        (SERVER, (Ports("UDP"),), False),
        (SERVER, (Ports("TCP", name="https"),), False),
        (Peers("0.0.0.0/0", ("10.0.0.0/8",)), None, False),
        (Peers("::/0"), None, False),
        (Peers(selector="nobody"), None, False),
    ],
)
def test_only_the_api_port_is_opened(peers, ports, is_opened):
    plan = Plan({}, {"10.244.1.2": (Allowed((peers,), ports),)})
    _, *added = ApiBalancer("10.89.0.1", 6443, ["10.89.0.113"]).extend(plan).egress["10.244.1.2"]
    assert added == ([Allowed((Peers("10.89.0.1/32"),), API)] if is_opened else [])
