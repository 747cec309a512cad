"""Draws a seeded sample of mutants with Cosmic Ray. Mutants exist only as text in memory.

Besides Cosmic Ray's mutations, this drops statements, parts of conditions and members of tuples. It
skips assertions, annotations and logging.
"""

import ast
import difflib
import random
from fnmatch import fnmatch
from functools import cache

from cosmic_ray import plugins
from cosmic_ray.ast import ast_nodes, get_ast
from cosmic_ray.mutating import mutate_code
from cosmic_ray.operators.operator import Operator
from parso.python.tree import Keyword

from tests.mutants.areas import ROOT, files_of


class DropPart(Operator):
    """Drops an operand of `and` or `or`, or a member of a tuple."""

    def mutation_positions(self, node):
        is_tuple = node.type == "testlist_comp" and node.children[1] == ","
        if node.type in ("and_test", "or_test") or (is_tuple and len(node.children) > 2):
            for part in node.children[::2]:
                yield part.start_pos, part.end_pos

    def mutate(self, node, index):
        prefix = node.get_first_leaf().prefix
        if node.type == "testlist_comp":
            del node.children[2 * index : 2 * index + 2]
        else:
            start = max(0, 2 * index - 1)
            del node.children[start : start + 2]
        node.get_first_leaf().prefix = prefix
        return node

    @classmethod
    def examples(cls):
        return ()


class DropStatement(Operator):
    """Drops a call, an update of an attribute or item, a `raise`, or an early exit."""

    def mutation_positions(self, node):
        if node.type == "simple_stmt" and node.search_ancestor("funcdef"):
            statement = node.children[0]
            is_update = statement.type == "expr_stmt" and statement.children[0].type == "atom_expr"
            is_exit = statement.type in ("raise_stmt", "return_stmt", "keyword")
            is_early = is_exit and node.parent.parent.type != "funcdef"
            if is_update or is_early or statement.type in ("atom_expr", "del_stmt", "yield_expr"):
                yield node.start_pos, statement.end_pos

    def mutate(self, node, index):
        node.children[0] = Keyword("pass", node.start_pos, node.get_first_leaf().prefix)
        return node

    @classmethod
    def examples(cls):
        return ()


def is_useful(name):
    """Leave out operators that nearly always crash or change nothing, such as `is` for `==`."""
    if "_Is" in name:
        return name.endswith(("_Is_IsNot", "_IsNot_Is"))
    return not name.endswith(("RemoveDecorator", "VariableReplacer", "VariableInserter"))


@cache
def operators():
    names = filter(is_useful, sorted(plugins.operator_names()))
    return [*(plugins.get_operator(name)() for name in names), DropPart(), DropStatement()]


def is_in_scope(node, ignored):
    """Whether a node is behavior of the area, unlike an annotation, assertion or log message."""
    while parent := node.parent:
        is_annotation = parent.type == "annassign" and node is parent.children[1]
        is_annotation |= parent.type == "tfpdef" or node.get_previous_sibling() == "->"
        is_marker = parent.type in ("parameters", "param") and node.type == "operator"
        if is_annotation or is_marker or node.type in ("assert_stmt", "decorator"):
            return False
        if node.type == "simple_stmt" and node.get_first_leaf().value in ("log", "__all__"):
            return False
        is_named = node.type in ("funcdef", "classdef")
        if is_named and any(fnmatch(node.name.value, pattern) for pattern in ignored):
            return False
        node = parent
    return True


def locate(source, line):
    """Return the function whose body has this line ("" for none), and its statement's lines."""
    tree, first = ast.parse(source), line
    for node in ast.walk(tree):  # outer statements come first
        if isinstance(node, ast.stmt) and node.lineno <= line <= node.end_lineno:
            first = node.lineno
    scopes = [("", tree), *((f"{n.name}.", n) for n in tree.body if isinstance(n, ast.ClassDef))]
    for prefix, scope in scopes:
        for node in scope.body:
            is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            if is_function and node.body[0].lineno <= line <= node.end_lineno:
                return prefix + node.name, list(range(first, line + 1))
    return "", list(range(first, line + 1))


def mutant_at(path, source, nodes, node, rng):
    """Apply one of the mutations that are possible at a node. Returns None if there is none."""
    choices = [
        (operator, index, start[0])
        for operator in operators()
        for index, (start, _) in enumerate(operator.mutation_positions(node))
    ]
    if not choices:
        return None
    operator, index, line = rng.choice(choices)
    earlier = nodes[: next(n for n, each in enumerate(nodes) if each is node)]
    occurrence = index + sum(1 for each in earlier for _ in operator.mutation_positions(each))
    mutated = mutate_code(source, operator, occurrence)
    if mutated == source:
        return None
    try:
        compile(mutated, path, "exec")
    except SyntaxError:
        return None
    changes = difflib.unified_diff(source.splitlines(), mutated.splitlines(), n=0, lineterm="")
    diff = "\n".join([f"{path}:{line}", *(each for each in [*changes][2:] if each[0] != "@")])
    function, lines = locate(source, line)
    return {"path": path, "source": mutated, "diff": diff, "function": function, "lines": lines}


def sample(area, seed, count):
    """Return up to `count` mutants. A larger sample with the same seed begins with the same ones.

    Places are drawn first and then a mutation for each, so that a `+` with its eleven replacements
    is no likelier than an `and`.
    """
    rng, places, mutants = random.Random(seed), [], {}
    for path in files_of(area.sources):
        source = (ROOT / path).read_text()
        nodes = list(ast_nodes(get_ast(source)))
        places += [(path, source, nodes, node) for node in nodes if node.type != "name"]
    rng.shuffle(places)
    for place in places:
        if len(mutants) == count:
            break
        if is_in_scope(place[-1], area.ignored.split()) and (mutant := mutant_at(*place, rng)):
            mutants[mutant["diff"]] = mutant
    return list(mutants.values())
