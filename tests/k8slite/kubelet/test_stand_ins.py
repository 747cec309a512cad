"""Busybox applets are renamed wherever the linker has put their table."""

import pytest

from k8slite.kubelet.images.stand_ins import rename


@pytest.mark.parametrize("before", [b"\0", b"\xae "], ids=["debian-12", "debian-13"])
def test_any_byte_may_precede_the_table(before):
    assert rename(before + b"[\0nc\0sh\0", ["[", "nc", "sh"], ["nc"]) == before + b"[\0nd\0sh\0"
