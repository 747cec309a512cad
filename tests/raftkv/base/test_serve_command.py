"""The builder of `raftkv serve` command lines agrees with the command's parser."""

from pathlib import Path

from raftkv.base.host import Address
from raftkv.base.serve_command import serve_command
from raftkv.cli.command import build_parser


def test_each_keyword_sets_the_flag_of_its_name():
    names = "client_listen", "advertise", "peer_listen", "peer_advertise", "etcd_listen"
    addresses = {name: f"h:{port}" for port, name in enumerate(names, 1)}
    peers = {"a": Address("::1", 7), "b": "h:8"}
    command = serve_command(
        Path("d"), "--campaign", program=(), name="a", peers=peers, join=["h:9", "i:9"], **addresses
    )
    lists = {"peers": "a=[::1]:7,b=h:8", "join": "h:9,i:9"}
    expected = {"data_dir": "d", "campaign": True, "name": "a", **lists, **addresses}
    assert expected.items() <= vars(build_parser().parse_args(command)).items()


def test_empty_keywords_are_left_out():
    assert serve_command(Path("d"), program=["kv"]) == ["kv", "serve", "--data-dir", "d"]
