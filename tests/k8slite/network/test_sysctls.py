"""The files of sysctl.d can set only the keys of one network namespace."""

import pytest

from k8slite.network.sysctls import saved_values

ALL, VLAN = "net/ipv4/conf/all/rp_filter", "net/ipv4/conf/eth0.7/rp_filter"


@pytest.mark.parametrize(
    ("files", "values"),
    [
        (["net.ipv4.conf.all.rp_filter=1", " -net.ipv4.conf.all.rp_filter = 2 "], {ALL: "2"}),
        (["net.ipv4.conf.eth0/7.rp_filter=1"], {VLAN: "1"}),
        ([f"{VLAN}=1"], {VLAN: "1"}),
        ([f"{ALL}=0\nnet.ipv4.conf.*.rp_filter=2"], {ALL: "0", VLAN: "2"}),
        (["net.ipv4.conf.*.rp_filter=2\n-net.ipv4.conf.all.rp_filter"], {VLAN: "2"}),
        ([f"#{ALL}=1\n;{VLAN}=1\n\n=\nwords\nnet.*=1"], {}),
        (["fs.protected_fifos=2\nnet/../fs/protected_fifos=2"], {}),
    ],
)
def test_files_are_read_as_systemd_reads_them(files, values):
    assert saved_values(files, [ALL, VLAN]) == values
