"""How long a fake container runs, by its command."""

from types import SimpleNamespace

import pytest

from k8slite.kubelet.runtime.fake import Life, life_of


@pytest.mark.parametrize(
    ("line", "ends"),
    [
        ("echo wait a while", True),
        ("echo a; date", True),
        ("echo a > index.html; httpd -f", False),
        ("echo a && exec ./server", False),
        ("echo a; sleep infinity", False),
    ],
)
def test_a_line_that_begins_with_echo_ends_unless_a_server_follows(line, ends):
    container = SimpleNamespace(command=("sh", "-c", line), args=(), init=False)
    life = life_of(SimpleNamespace(annotations={}), container)
    assert life == (Life(0, 0, 0) if ends else Life(0))
