"""`raftkv serve` applies etcd's variables and file, refuses them, or warns."""

import pytest

from raftkv.base.cli.parser import UsageError
from raftkv.base.host import Address
from raftkv.cli.command import build_parser
from raftkv.cli.member import config_of
from raftkv.cli.serve import complete
from tests.certificates import Authority
from tests.raftkv.cli.support import raftkv

CLUSTER = "a1=http://10.0.0.1:2380,b1=http://10.0.0.2:2380,c7=http://10.0.0.3:2380"
FILE = f"""\
name: a1
data-dir:
wal-dir:
initial-cluster: '{CLUSTER}'
initial-cluster-token: 010
quota-backend-bytes: 0
election-timeout: 2000
proxy: 'off'
force-new-cluster: false
log-outputs: [stderr]
client-transport-security:
  cert-file:
  client-cert-auth: false
  auto-tls: false
"""


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def configured(flags="", **environment):
    arguments = build_parser().parse_args(["serve", *flags.split()])
    warnings = complete(arguments, environment)
    return config_of(arguments), [warning.split()[0] for warning in warnings]


def test_variables_are_applied_and_flags_take_precedence():
    config, warned = configured(
        "--data-dir d --cluster raftkv --tick 50ms",
        ETCD_NAME="b1",
        ETCD_INITIAL_CLUSTER=CLUSTER,
        ETCD_SNAPSHOT_COUNT="7",
        ETCD_UNSAFE_NO_FSYNC="false",
        ETCD_WAL_DIR="",
        ETCD_DATA_DIR="other",
        ETCD_HEARTBEAT_INTERVAL="200",
        ETCD_INITIAL_CLUSTER_TOKEN="other",
        ETCD_PORT="tcp://10.0.0.9:2379",
    )
    assert (config.name, config.snapshot_entries, config.fsync) == ("b1", 7, True)
    assert (config.data_dir, config.cluster, config.tick_seconds) == ("d", "raftkv", 0.05)
    assert (len(config.voters), config.voters[0]) == (3, 7)
    assert config.peers[config.id] == Address("10.0.0.2", 2380)
    assert warned == [
        "ETCD_DATA_DIR",
        "ETCD_HEARTBEAT_INTERVAL",
        "ETCD_INITIAL_CLUSTER_TOKEN",
        "ETCD_PORT",
    ]


@pytest.mark.parametrize(
    ("flags", "warning"),
    [
        ("--tick 1s --heartbeat-interval 50", "--heartbeat-interval"),
        ("--feature-gates=InitialCorruptCheck=true", "--feature-gates"),
        ("--experimental-initial-corrupt-check --wal-dir=", "--experimental-initial-corrupt-check"),
        ("--max-request-bytes 10485760 --max-txn-ops 128", "--max-request-bytes"),
    ],
)
def test_a_flag_without_effect_gets_a_warning(flags, warning):
    assert configured(f"--data-dir d {flags}")[1] == [warning]


def test_flags_have_the_meaning_that_etcd_gives_them():
    config, warned = configured(
        "--data-dir d --quota-backend-bytes=0 --client-cert-auth=false "
        "--experimental-watch-progress-notify-interval=5s --listen-metrics-urls http://[::1]:2381"
    )
    assert (config.quota_bytes, config.progress_seconds, warned) == (2 << 30, 5, [])
    assert config.etcd_address == Address("127.0.0.1", 2379)


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ("--wal-dir /fast", "its log is always in the data directory"),
        ("--force-new-cluster", "raftkv recover"),
        ("--client-cert-auth", "needs TLS"),
        ("--peer-client-cert-auth", "--peer-cert-file"),
        ("--cors https://a.example", "Origin"),
        ("--peer-skip-client-san-verification=false", "never compares"),
        ("--auth-token magic", "neither simple nor jwt"),
        ("--auth-token jwt,sign-method=none", "sign-method must be"),
        ("--auth-token jwt,sign-method=ES256", "give priv-key"),
        ("--auth-token jwt,sign-method=ES256,priv-key=gone", "gone: No such file"),
        ("--auth-token jwt,sign-method=RS256,priv-key={key}", "no keys for RS256"),
        ("--nmae a", "--nmae is not a setting"),
        ("stray", "unrecognized arguments: stray"),
        ("--cert-file {cert} --key-file {key} --client-cert-auth", "needs --trusted-ca-file"),
        ("--tls-cert {cert} --tls-key {key} --name a --peers a=h:1", "members verify each other"),
    ],
)
def test_a_flag_that_cannot_be_obeyed_is_refused_with_the_reason(tmp_path, flags, words):
    _, cert, key = Authority(tmp_path).files("member")
    with pytest.raises(UsageError, match=words):
        configured(f"--data-dir d {flags.format(cert=cert, key=key)}")


def test_a_file_replaces_the_flags_and_variables_of_etcd(tmp_path):
    (tmp_path / "f").write_text(FILE, "utf-16")
    config, warned = configured(
        "--name x --snapshot-count 5 --priority 3", ETCD_CONFIG_FILE="f", ETCD_DATA_DIR="d"
    )
    assert (config.name, config.data_dir, config.cluster) == ("a1", "a1.etcd", "010")
    assert (config.election_ticks, config.snapshot_entries, config.priority) == (20, 10_000, 3)
    assert (config.quota_bytes, config.etcd_address) == (2 << 30, Address("127.0.0.1", 2379))
    assert warned == ["--name", "--snapshot-count", "ETCD_DATA_DIR", "f,"]


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ETCD_FORCE_NEW_CLUSTER", "true"),
        ("ETCD_DISCOVERY_SRV", "example.com"),
        ("ETCD_PEER_AUTO_TLS", "1"),
        ("ETCD_MAX_REQUEST_BYTES", "1000"),
        ("ETCD_ELECTION_TIMEOUT", "soon"),
        ("ETCD_INITIAL_CLUSTER_STATE", "old"),
        ("ETCD_UNSAFE_NO_FSYNC", "maybe"),
    ],
)
def test_a_variable_that_cannot_be_obeyed_is_refused(name, value):
    with pytest.raises(UsageError, match=name):
        configured("--data-dir d", **{name: value})


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("initial_cluster: a=http://a:1", "line 1: initial_cluster is not a setting"),
        ("name: a\nname: b", "line 2: name is set twice"),
        ("peer-transport-security:\n  allowed-cn: [a]", "cannot do"),
        ("peer-transport-security:\n  cert-file: x", "must be given together"),
        ("name:\n  a: b", "must be a value"),
        ("ETCD_NAME=a", "expected lines like"),
        ("name: [", "f: while parsing"),
    ],
)
def test_a_file_that_cannot_be_obeyed_is_refused(tmp_path, text, words):
    (tmp_path / "f").write_text(text)
    with pytest.raises(UsageError, match=words):
        configured("--config-file f")


@pytest.mark.parametrize("command", ["serve", "wal verify"])
@pytest.mark.parametrize("directory", ["d", "d/member"])
def test_a_directory_of_etcd_is_refused_and_left_alone(tmp_path, command, directory):
    (tmp_path / "d/member/snap").mkdir(parents=True)
    (tmp_path / "d/member/snap/db").touch()
    before = sorted(tmp_path.rglob("*"))
    ran = raftkv(*command.split(), "--data-dir", directory)
    assert (ran.returncode, "raftkv snapshot restore" in ran.stderr) == (2, True)
    assert sorted(tmp_path.rglob("*")) == before


def test_a_file_does_not_silence_a_variable_about_access(tmp_path):
    (tmp_path / "f").write_text("name: a")
    with pytest.raises(UsageError, match="ETCD_TRUSTED_CA_FILE controls access"):
        configured("--config-file f", ETCD_TRUSTED_CA_FILE="ca.pem")


def test_the_settings_about_access_reach_the_member():
    config, warned = configured(
        "--bcrypt-cost 5 --max-learners 1", ETCD_AUTH_TOKEN_TTL="7", ETCD_ENABLE_GRPC_GATEWAY="0"
    )
    assert (config.bcrypt_cost, config.learners_max, config.token_seconds) == (5, 1, 7)
    assert (config.etcd_gateway, warned) == (False, [])
