"""The lines that a run prints while it goes on."""

import io

from k8slite.lab.experiments.progress import RunProgress
from k8slite.lab.journal.address_records import AddressHolders

IP = "10.89.0.100"


def test_each_change_of_the_holders_that_clients_see_is_printed():
    stream = io.StringIO()
    progress = RunProgress(stream, 0.0)
    progress(AddressHolders(1.0, IP, ["a"], ["a"]))
    progress(AddressHolders(2.0, IP, ["a"], ["a"], cached="a"))
    progress(AddressHolders(3.0, IP, ["a"], []))
    progress(AddressHolders(4.0, IP, ["a", "b"], ["a", "b"]))
    assert [" ".join(line.split()) for line in stream.getvalue().splitlines()] == [
        f"1.0s {IP} is held by a",
        f"3.0s {IP} is held by nobody",
        f"4.0s {IP} is held by a and b",
    ]
