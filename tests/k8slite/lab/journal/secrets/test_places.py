"""A password is hidden by where it stands, and hiding changes neither prose nor verdicts."""

import base64
import io
import random
import re
import string
import typing

import pytest

from k8slite.lab import journal as j
from k8slite.lab.checkers import judge
from k8slite.lab.journal.sample import sample_records
from k8slite.lab.journal.secrets.foreign import redacted, redacted_event, redacting
from k8slite.lab.journal.secrets.hiding import Passwords
from k8slite.lab.suites.shared.contract import SuiteFlags

FILES = [
    "mysql://shop:VALUE@db",
    "redis://:VALUE@cache:6379/0",
    "postgresql://app@server:VALUE@db:5432/app?sslmode=require",
    "mongodb://root:VALUE@a:27017,b:27017/?replicaSet=rs",
    "shop:VALUE@tcp(db:3306)/shop?parseTime=true",
    "DSN=shop:VALUE@unix(/run/mysqld.sock)/shop",
    "shop:VALUE@/shop",
    "shop:VALUE@db:5432/shop",
    "jdbc:postgresql://db/shop?user=app&password=VALUE&ssl=true",
    "jdbc:sqlserver://db;user=sa;password=VALUE;encrypt=true",
    "jdbc:oracle:thin:scott/VALUE@db:1521/orcl",
    "Server=db;Pwd=VALUE;User Id=sa",
    "host=db password=VALUE user=app",
    "host=db password = 'VALUE' user=app",
    "db:5432:*:app:VALUE",
    "*:*:*:replicator:VALUE",
    "user default on >VALUE ~* &* +@all",
    "user reader on allkeys +get >VALUE",
    "ACL SETUSER app on '>VALUE' '~*'",
    '"app" "VALUE"',
    "machine db login app password VALUE",
    "<password>VALUE</password>",
    "Database password : VALUE",
    "[password] => VALUE",
    "requirepass VALUE",
    "CREATE USER a IDENTIFIED WITH caching_sha2_password BY 'VALUE'",
    '{"user": "app", "password": "VALUE"}',
]
LINES = [
    *FILES,
    "PGPASSWORD=VALUE psql",
    "password => VALUE",
    "DB_PASSWORD -> VALUE",
    "[db_password] = VALUE",
    "password\N{NO-BREAK SPACE}:\N{NO-BREAK SPACE}VALUE",
    "DB_PASS: VALUE",
    "ADMIN_TOKEN=VALUE",
    "GENERATED ROOT PASSWORD: VALUE",
    "{User:app Password:VALUE Host:db}",
    r'{"msg": "{\"password\":\"VALUE\"}"}',
    "valkey-server --masterauth VALUE --port 6379",
    "started with ['--db-password', 'VALUE', '--port', '1']",
    "redis-cli -h cache -a VALUE ping",
    "mysql -uroot -pVALUE shop",
    "Authorization: Bearer VALUE",
    '{"headers":{"X-Api-Key":["VALUE"],"Accept":["*/*"]}}',
    '{"headers":{"Authorization":["Bearer VALUE"],"Accept":["*/*"]}}',
    '{"headers":{"Cookie":["VALUE"],"Accept":["*/*"]}}',
    "map[Accept:[*/*] X-Api-Key:[VALUE]]",
    "map[Authorization:[Basic VALUE] Accept:[*/*]]",
    "Command '['mysql', '-uroot', '-pVALUE']' returned non-zero exit status 1.",
    'args=["redis-cli","-h","cache","-a","VALUE","ping"]',
    "running ['curl', '-u', 'app:VALUE', 'http://db']",
    "exec [mysql -uroot -pVALUE]",
    'level=info msg="set password: VALUE" user=app',
    "Command '[b'mysql', b'-pVALUE']' failed",
    "headers=[('x-api-key', 'VALUE'), ('accept', '*/*')]",
    "SECRET_KEY_BASE=VALUE",
    "RABBITMQ_ERLANG_COOKIE=VALUE",
    "N8N_ENCRYPTION_KEY=VALUE",
]


def passwords(seed):
    rng = random.Random(seed)
    yield from ("sunflower", "Sunflower7", "correct-horse-battery", "s3c", "482913")
    for _ in range(30):
        characters = rng.choices(string.ascii_letters + "0123456789_-", k=rng.randrange(2, 30))
        yield f"Q{''.join(characters)}7"


@pytest.mark.parametrize("line", LINES)
def test_an_unknown_password_is_hidden_in_a_log_and_nothing_around_it(line):
    for password in passwords(line):
        for prefix in ("", "12:00:01 config: "):
            record = j.LogLine(0.0, "n/p/c", prefix + line.replace("VALUE", password))
            hidden = Passwords().hide_record(record)
            assert hidden.text == prefix + line.replace("VALUE", "[hidden]")
            assert Passwords().hide_record(hidden) == hidden


@pytest.mark.parametrize("kind", ["Secret", "ConfigMap"])
@pytest.mark.parametrize("line", FILES)
def test_a_password_within_a_file_is_learned(line, kind):
    for password in list(passwords(line))[:10]:
        field = "stringData" if kind == "Secret" else "data"
        document = {"kind": kind, field: {"file": f"# a\n{line.replace('VALUE', password)}\n"}}
        assert Passwords(document).hide(f"bad {password}!") == "bad [hidden]!"


@pytest.mark.parametrize(
    ("line", "password"),
    [
        *[("mysql://a:VALUE@db/x", word) for word in ("p@ss:w0rd", "ab/cd+e=", "admin", "a#b?c")],
        *[("a password=VALUE b", word) for word in ("a&b;c,d", "admin", "[x]y", "{a;b}", "1")],
        *[("password='VALUE' b", word) for word in ("two words", r"it\'s")],
        ('"password": "VALUE", "a": 1', r"a\"b"),
        ("--password VALUE --host db", "secret"),
        ("password: VALUE", "admin"),
        ("https://VALUE@example.com/a.git", "ghp_4eC39HqLyjWDarjtT1zd"),
        ("the password is VALUE", "Sunflower7"),
        ("redis://:VALUE@cache:6379", "Zq8'1x"),
        ("ALTER ROLE a PASSWORD 'VALUE';", "Zq8''1x"),
        ("Authorization: Bearer VALUE", "Zq81x!Tail$9"),
    ],
)
def test_a_password_may_contain_separators_or_be_a_common_word(line, password):
    assert Passwords().hide(line.replace("VALUE", password)) == line.replace("VALUE", "[hidden]")


def test_an_unknown_password_that_begins_with_a_known_one_is_hidden_as_a_whole():
    hide = Passwords({"password": "Tulip-42x"}).hide
    assert hide("a://u:Tulip-42xRest@db Tulip-42x") == "a://u:[hidden]@db [hidden]"


@pytest.mark.parametrize(
    "line",
    [
        'FATAL: password authentication failed for user "app"',
        "Access denied for user 'root'@'10.0.0.1' (using password: YES)",
        "cannot read the password: permission denied",
        "WRONGPASS invalid username-password pair or user is disabled.",
        "set masterauth to the primary's password",
        "wrote with token=17, pass=2",
        "data.password: sha256:0123456789ab",
        "passwords: 12 of 30 exist",
        "--- PASS: TestLogin2 (0.01s)",
        "vault-token: 2/3 pods; secret=default/db-login",
        'for volume "secret": secret "db" not found',
        "password=*** token=<redacted> PWD=/ PGPASSWORD=$PGPASSWORD",
        "acquired lock fencing_token=42 nextPageToken=CiAKGjBp lease token: 7f3a9c",
        "voters=1@kafka-0:9093,2@kafka-1:9093 servers=zk-0:2888,app@zk-1:2888",
        "could not read password: EOF",
        "password: authentication failed; master_key: loaded; missing Bearer token",
        "host=db password= user=app first_pass=3 mailto:bob@host:25",
        "secret: shop/login not found",
        "failed to refresh token: context deadline exceeded",
        "cannot renew token: lease expired",
        "SyntaxError: Unexpected token: identifier",
        "moved to token -9223372036854775808, token: -9223372036854775808",
        'map[secret:map[name:db]] {"secret":{"name":"db"},"token":[],"password":null}',
        "Secret:&SecretVolumeSource{SecretName:db,Items:[]}",
        "CACHE_KEY=users-by-name PASSWORD_FILE=/run/secrets/db1x2y3z TOKEN_TTL=3600",
        "Command '['mkdir', '-p', 'data']' failed",
        "at $user->password->hash",
        "| user | password | host |",
        "NAME          TYPE     DATA   AGE\ndb-password   Opaque   1      3m12s",
        "writes         pass      terms=1",
        "git clone https://someone@example.com/a.git",
        'echo "user app on nopass" >users.acl',
        '10.0.0.1 - - [03/Jan/2027:10:43:19 +0000] "GET / HTTP/1.1" 200 3 "-" "curl/8"',
        "peer 2001:5432:db8:1:2 pulled redis:7@sha256:12ab http://a:80/b@c",
        '{"url":"http://db:80","owner":"a@b"}',
    ],
)
def test_a_line_without_a_password_stays_as_it_is(line):
    names = [{"metadata": {"name": name}} for name in ("vault-token", "db-login", "passwords")]
    assert Passwords(names).hide(line) == line


def test_a_word_after_masterauth_in_a_sentence_is_not_learned():
    script = 'log "Configured masterauth with $SOURCE"\necho "masterauth Tulip-42" >> a.conf'
    document = {"data": {"init.sh": script}}
    shown = Passwords(document).hide_document(document)
    assert shown == {"data": {"init.sh": script.replace("Tulip-42", "[hidden]")}}


def secret_of(words):
    return {"kind": "Secret", "stringData": {f"password{n}": word for n, word in enumerate(words)}}


def test_no_word_of_a_message_is_hidden_even_if_a_secret_has_it():
    sentences = [
        "the primary refused the login: pass one with --user, --password or --password-secret",
        "waiting for postgresql...",
        j.records.NOT_SENT,
    ]
    words = re.findall("[a-z]+", " ".join(sentences))
    hide = Passwords(
        secret_of([*words, "earlier requests", "postgresql://a:Tulip-42@b"])
    ).hide_in_message
    assert list(map(hide, sentences)) == sentences


@pytest.mark.parametrize("word", ["replication", "standby", "patroni", "production", "primary"])
def test_a_word_is_hidden_in_a_programs_text_and_stays_in_our_sentence(word):
    passwords = Passwords(secret_of([word]))
    line = j.LogLine(0.0, "n/p/c", f"connecting as app with {word}")
    assert passwords.hide_record(line).text == "connecting as app with [hidden]"
    with redacting(passwords):
        note = j.Note(0.0, f"the {word} refused: {redacted(line.text)}, and answered '{word}'")
        event = redacted_event({"message": f"{word} probe failed: bad {word}"})
    expected = f"the {word} refused: connecting as app with [hidden], and answered '[hidden]'"
    assert passwords.hide_record(note).text == expected
    assert event == f"{word} probe failed: bad [hidden]"


def test_the_wording_that_checkers_search_for_stays_in_a_log():
    hide = Passwords(secret_of(["database", "FATAL", "error-prone"])).hide
    line = "FATAL: database system identifier differs"
    assert hide(f"{line}; tried database, error-prone") == f"{line}; tried [hidden], [hidden]"


@pytest.mark.parametrize(
    "line",
    [
        "[Note] [Entrypoint]: GENERATED ROOT PASSWORD: VALUE",
        "spring.datasource.password=VALUE",
        "mysql -uroot -pVALUE shop",
        "requirepass VALUE",
    ],
)
def test_a_generated_password_is_hidden_whole_whatever_its_punctuation(line):
    rng = random.Random(line)
    alphabet = string.ascii_letters + string.digits + string.punctuation
    whole = 0
    for _ in range(200):
        password = "".join(rng.choices(alphabet, k=32))
        hidden = Passwords().hide(line.replace("VALUE", password))
        whole += not any(password[at : at + 3] in hidden.replace("hidden", "") for at in range(30))
    assert whole >= 195  # a few look exactly like `X&user=app`


@pytest.mark.parametrize(
    "password", ["Ee5a&Tail9Zk", "a;b,c}d9Xy", "{Qx7&a", "|x9'Zq\"k", "[a9X&b"]
)
def test_a_password_with_punctuation_is_learned_and_saved_as_a_whole(password):
    document = {"data": {"application.properties": f"a=1\ndb.password={password}\nb=2\n"}}
    passwords = Passwords(document)
    assert passwords.hide(f"login failed for {password}") == "login failed for [hidden]"
    saved = passwords.hide_document(document)["data"]["application.properties"]
    assert saved == "a=1\ndb.password=[hidden]\nb=2\n"


@pytest.mark.parametrize("name", ["SECRET_KEY_BASE", "APP_KEY", "JWT_SECRET_V2", "STRIPE_KEY"])
def test_the_variables_of_common_frameworks_are_passwords(name):
    hide = Passwords({"env": [{"name": name, "value": "Ii9Rails7Zk4w"}]}).hide
    assert hide("got Ii9Rails7Zk4w") == "got [hidden]"
    assert Passwords().hide(f"{name}=Ii9Rails7Zk4w") == f"{name}=[hidden]"


@pytest.mark.parametrize("is_known", [True, False])
def test_a_url_error_does_not_quote_the_start_of_a_password(is_known):
    line = 'parse "postgres://app:sunny/Day9@db/x": invalid port ":sunny" after host'
    assert "sunny" not in Passwords(secret_of(["sunny/Day9"] * is_known)).hide(line)


@pytest.mark.parametrize(
    "value",
    ["postgresql://app:Tulip-42@db/app", "postgresql", "tulips/election", "role=gardener", "1m30s"],
)
def test_no_secret_changes_the_leader_rules_that_checkers_read(value):
    rules = [{"database": "postgresql"}, {"lease": "tulips/election"}, {"label": "role=gardener"}]
    apps = [{"name": "db", "leader": {**rule, "every": "1m30s"}} for rule in rules]
    scenario = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": {"apps": apps}}
    known = Passwords(scenario, {"kind": "Secret", "stringData": {"a": value}})
    assert known.hide_stored(j.Run(scenario=known.hide_document(scenario))).scenario == scenario


def test_different_passwords_stay_different_in_the_data_that_checkers_compare():
    values = ["Tulip-42x", "Tulip-43x", "Tulip-42x", "Tulip-42...", "password=1"]
    call = j.Call(0.0, 1.0, "a", "1", "read", "ok", 1, result=values)
    hidden = Passwords(secret_of(values[:2])).hide_record(call).result
    assert hidden == ["[hidden]", "[hidden 2]", "[hidden]", *values[3:]]


def test_a_secret_with_every_word_of_a_verdict_does_not_change_the_verdict():
    def verdict(words):
        writer = j.JournalWriter(file := io.BytesIO(), float)
        writer.passwords.learn(secret_of(words))
        for record in sample_records(rate=2):
            writer.write(record)
        checks = judge(j.read_journal(file.getvalue().splitlines(keepends=True))).checks
        return [(check.result, check.text) for check in checks], file.getvalue()

    checks, journal = verdict([])
    words = set(re.findall("[a-z]{3,}", " ".join(text for _, text in checks)))
    assert len(words) > 20
    assert verdict(sorted(words)) == (checks, journal)


def test_a_long_log_line_that_was_cut_off_within_a_password_hides_its_start():
    line = "a " * 200
    assert (
        Passwords(secret_of(["Tulip-42-and-more"])).hide(f"{line}Tulip-42-a") == f"{line}[hidden]"
    )


@pytest.mark.parametrize("password", ["secret", "database", "ab", "Tulip-42x"])
def test_the_command_that_repeats_a_suite_hides_even_a_weak_password(password):
    flags = SuiteFlags(kinds=[], words=["k8slite", "chaos", "database", "--password", password])
    command = flags.command(["crash"], Passwords({"password": password}))
    assert command.replace("'", "") == "k8slite chaos database --password [hidden] --only crash"


def test_a_known_password_is_hidden_even_where_an_unknown_one_would_be_prose():
    line = "cannot check password: admin was locked"
    assert Passwords().hide(line) == line
    assert Passwords({"password": "admin"}).hide(line) == line.replace("admin", "[hidden]")


def test_the_sentences_and_errors_of_every_type_of_record_are_redacted():
    checked = set()
    for kind in typing.get_args(j.Record):
        names = {"text", "error", "detail", "seen", "problem", "command", "repeat"}
        names |= {"reason"} if kind is j.HistoryDoubted else set()
        for field in names.intersection(kind._fields):
            record = kind(**dict.fromkeys(kind._fields, "") | {field: "a://u:Tulip-42@db"})
            assert getattr(Passwords().hide_record(record), field) == "a://u:[hidden]@db"
            checked.add(kind)
    assert checked >= {j.LogLine, j.Op, j.Step, j.HistoryDoubted}


@pytest.mark.parametrize("key", ["\x1b[36mpassword\x1b[0m=", "\x1b[36mpassword=\x1b[0m"])
def test_a_loggers_colours_do_not_protect_a_password(key):
    assert Passwords().hide(f"{key}Zq81x user=app") == "password=[hidden] user=app"
    assert Passwords().hide("\x1b[32mready\x1b[0m") == "\x1b[32mready\x1b[0m"


@pytest.mark.parametrize(
    "text",
    [
        "password\tVALUE",
        "password\N{NO-BREAK SPACE}VALUE",
        "DB_PASSWORD     VALUE",
        "| password | VALUE |",
        "|password|VALUE|",
        "│ Admin token │ VALUE │ 30d │",
        "| user | password | host |\n|------|-----|---|\n| app | VALUE | db-1 |\n(1 row)",
        "USER   PASSWORD\napp    VALUE\nroot   VALUE",
        "cloning https://VALUE@example.com/a.git",
    ],
)
@pytest.mark.parametrize("password", ["Sunflower7", "xKqzTbWmPr", "Al1gned-Col0n55"])
def test_a_password_in_a_table_or_as_the_user_of_a_url_is_hidden(text, password):
    assert Passwords().hide(text.replace("VALUE", password)) == text.replace("VALUE", "[hidden]")


@pytest.mark.parametrize("file", ['{"auths": {"r": {"auth": "LOGIN"}}}', "//r/:_auth=LOGIN"])
def test_the_password_in_a_secrets_encoded_login_is_learned(file):
    login = base64.b64encode(b"ci:Hh72kLm0QwE-x9").decode()
    secret = {"kind": "Secret", "stringData": {"config": file.replace("LOGIN", login)}}
    assert Passwords(secret).hide("refused ci/Hh72kLm0QwE-x9") == "refused ci/[hidden]"
