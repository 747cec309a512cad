"""An engine or operator is known in one place, and each engine provides what the lab needs."""

import ast
import re
import socket
import struct
import subprocess
import sys
import threading
from pathlib import Path

import bson
import pytest

from k8slite import lab
from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.interface import Engine
from k8slite.lab.engines.operators import OPERATORS
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.database.runs import durability_of
from k8slite.lab.kits.database.suite import handshake
from k8slite.lab.workloads.clients import READY_MADE

LAB = Path(lab.__file__).parent
STORE = "etcd"
"""It is also the cluster's store, which only the code for applications must not name."""
FOR_APPLICATIONS = (
    "checkers/histories/",
    "kits/history/",
    "kits/database/",
    "workloads/application/",
)
EXEMPT = re.compile(
    r"engines/|workloads/clients/\w+_client\.py|journal/secrets/|former/|.*/custom_kinds\.py"
)
NAMES = {
    *(name for e in ENGINES.values() for name in (e.name, *e.aliases, *e.agents, *e.variables)),
    *(name for e in ENGINES.values() for name in e.syncing({}) if name != "fsync"),
    *(e.monitor.title for e in ENGINES.values() if e.monitor),
    *OPERATORS,
    *("postgres", "mongo", "galera", "wsrep", "group_replication", "min-replicas", "down-after"),
    *("cloudnativepg", "cnpg", "opstree", "spotahome", "freshworks"),
}
PORTS = {str(port) for port in handshake.PORTS if port != ENGINES[STORE].port}


def pattern_for(path):
    """The released option `sentinel_group` keeps its name."""
    names = NAMES if path.startswith(FOR_APPLICATIONS) else NAMES - {STORE}
    words = "|".join(map(re.escape, names))
    return re.compile(rf"(?i)(?<![a-z])({words})(?![-_]group)|\b({'|'.join(PORTS)})\b")


def is_help(node):
    """A docstring, the declaration of an option, or a text that gives examples."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return True
    if isinstance(node, ast.Call) and ast.unparse(node.func) == "option":
        return True
    text = node.value if isinstance(node, ast.Constant) else ""
    return isinstance(text, str) and ("such as " in text or text.count("\n") > 3)


def mentions(node, pattern):
    """Yield the line of each name, import and constant that matches."""
    if is_help(node):
        return
    own = (value for _, value in ast.iter_fields(node) if isinstance(value, str | bytes | int))
    if any(pattern.search(str(value)) for value in own):
        yield node.lineno
    for child in ast.iter_child_nodes(node):
        yield from mentions(child, pattern)


def test_only_its_own_module_names_an_engine_or_an_operator():
    patterns = {prefix: pattern_for(prefix) for prefix in (*FOR_APPLICATIONS, "")}
    found = []
    for file in LAB.rglob("*.py"):
        path = str(file.relative_to(LAB))
        pattern = next(patterns[prefix] for prefix in patterns if path.startswith(prefix))
        if not EXEMPT.match(path) and pattern.search(source := file.read_text()):
            found += [f"{path}:{line}" for line in mentions(ast.parse(source), pattern)]
    assert not found, "move this into lab/engines, as its docstring describes"


@pytest.mark.parametrize(
    "source",
    [
        'if engine == "etcd": pass',
        "if is_galera(settings): pass",
        'lacks_log = settings.get("appendonly") == "no"',
        "from k8slite.lab.engines.redis import APPEND",
        "from k8slite.lab.engines import mysql",
        'FIXES = {"acid.zalan.do": 1}',
        "PORT = 26379",
    ],
)
def test_a_branch_on_an_engine_is_found(source):
    assert list(mentions(ast.parse(source), pattern_for(FOR_APPLICATIONS[0])))


@pytest.mark.parametrize("engine", ENGINES.values(), ids=ENGINES)
def test_an_engine_has_a_client_a_port_and_only_declared_causes(engine):
    assert READY_MADE[engine.name].path.is_file()
    assert handshake.PORTS[engine.port] == engine.name
    assert re.fullmatch(engine.programs, engine.name)
    assert type(engine).speaks is not Engine.speaks
    assert not engine.speaks(lambda request: b"HTTP/1.1 400 Bad Request\r\n\r\n")
    assert engine.sync_promise or engine.replication_promise({})
    assert {refusal.cause for refusal in engine.refusals} <= set(DatabaseCause)
    source = Path(sys.modules[type(engine).__module__].__file__).read_text()
    named = re.findall(r'"([a-z]+[A-Z][a-z]+)"(?:: Advice|[,)])', source)
    assert set(named) - {"replicaSet"} <= set(DatabaseCause)


@pytest.mark.parametrize("operator", OPERATORS.values(), ids=OPERATORS)
def test_an_operator_has_fixes_only_for_declared_causes(operator):
    causes = {*operator.fields, *operator.repairs, *operator.along, *operator.like}
    assert causes | set(operator.like.values()) <= set(DatabaseCause)


@pytest.mark.slow
def test_the_handshake_program_imports_no_large_library():
    code = (
        f"import sys, {handshake.__name__}; print({{'attrs', 'trio', 'yaml'}} & {{*sys.modules}})"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"


def test_mongodb_is_recognized_by_its_answer_to_a_well_formed_query():
    def serve(listener):
        with listener.accept()[0] as connection:
            request = connection.recv(4096)
            length, _, _, operation = struct.unpack("<iiii", request[:16])
            query = bson.decode(request.partition(b"admin.$cmd\0")[2][8:])
            if (length, operation, query) == (len(request), 2004, {"isMaster": 1}):
                connection.sendall(bytes(36) + bson.encode({"maxWireVersion": 25}))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve, args=[listener], daemon=True)
        thread.start()
        mongodb = ENGINES["mongodb"]
        assert mongodb.speaks(lambda sent: handshake.exchange(listener.getsockname(), sent, 60))


@pytest.mark.parametrize(
    ("settings", "members", "words"),
    [
        ({"replicaSet": "a", "w": "majority"}, 3, "w: majority promises no loss"),
        ({"replicaSet": "a", "defaultWriteConcern": "majority"}, 3, "w: majority promises no loss"),
        ({"replicaSet": "a", "w": "1"}, 3, "may be lost"),
        ({"replicaSet": "a", "defaultWriteConcern": "1"}, 2, "may be lost"),
        ({"w": "1"}, 1, "may be lost (w=1)"),
        (
            {"replicaSet": "a", "w": "majority", "writeConcernMajorityJournalDefault": "false"},
            3,
            "unless all members lose power",
        ),
    ],
)
def test_mongodb_promises_no_loss_only_with_a_majority(settings, members, words):
    assert words in durability_of(ENGINES["mongodb"], settings, members)
