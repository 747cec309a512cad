"""Parses CEL expressions by recursive descent, in linear time. Pure.

Syntax errors use the wording of ANTLR, which generates the parser of Kubernetes. Unlike that
parser, this one stops at the first unexpected token.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Any, NoReturn

from k8slite.api.cel.builder import ENTRY, Node, call, parsed_tree
from k8slite.api.cel.issues import ISSUES_MAX, InvalidExpression, Issue, describe
from k8slite.api.cel.lexer import EOF, Token, decode, quoted, tokenize
from k8slite.api.cel.macros import MacroError, expand
from k8slite.api.cel.names import RESERVED

LENGTH_MAX = 100_000
DEPTH_MAX = 50
"""For brackets and chained conditionals. Each level takes up to 14 frames of the stack."""

_PRECEDENCE = {
    "||": 1,
    "&&": 2,
    **dict.fromkeys(("==", "!=", "<", "<=", ">", ">=", "in"), 3),
    **dict.fromkeys("+-", 4),
    **dict.fromkeys("*/%", 5),
}
_SIGNED = ("NUM_FLOAT", "NUM_INT")
_LITERALS = ("true", "false", "null", *_SIGNED, "NUM_UINT", "STRING", "BYTES")
_FIELDS = ("IDENTIFIER", "ESC_IDENTIFIER")
_STARTS = frozenset((*"[{(.-!", *_LITERALS, "IDENTIFIER"))
"""The tokens that can start an expression."""
_ORDER_IN_ERRORS = (EOF, *"[]{}().,-!?:", *_LITERALS, *_FIELDS)


def parse(source: str, *, has_bind: bool = False) -> Any:
    """Return the tree of an expression, with macros expanded. Raises InvalidExpression."""
    if len(source) > LENGTH_MAX:
        sizes = f"input size: {len(source)}, limit: {LENGTH_MAX}"
        raise InvalidExpression(f"expression size exceeds codepoint limit. {sizes}")
    if re.search("[\ud800-\udfff]", source):
        raise InvalidExpression("the expression is not valid UTF-8")
    return parsed_tree(_Parser(source, has_bind).parse())


class _Parser:
    def __init__(self, source: str, has_bind: bool) -> None:
        self._source, self._has_bind = source, has_bind
        self._tokens, self._issues = tokenize(source)
        self._index = 0
        self._ends: list[tuple[str, ...]] = []
        """For each unfinished expression, the tokens that can end it."""

    def parse(self) -> Node:
        root = self._expression(EOF)
        self._require((EOF,))
        if self._issues:
            self._fail()
        return root

    # --- operators ------------------------------------------------------------------------------

    def _expression(self, *ends: str) -> Node:
        if len(self._ends) > DEPTH_MAX:
            self._too_deep(self._peek().position)
        self._ends.append((*ends, "?"))
        node = self._binary()
        if mark := self._accept("?"):
            self._ends[-1] = (":",)
            then = self._binary()
            self._expect(":", _STARTS)
            node = self._operation(mark, "_?_:_", node, then, self._expression(*ends))
        self._ends.pop()
        return node

    def _binary(self, above: int = 0) -> Node:
        """Parse operands that are joined by operators with a precedence above the given one."""
        node = self._unary()
        while (precedence := _PRECEDENCE.get(kind := self._peek().kind, 0)) > above:
            if kind in ("&&", "||"):
                operands, operators = [node], []
                while operator := self._accept(kind):
                    operators.append(operator)
                    operands.append(self._binary(precedence))
                node = _balanced(operands, operators)
            else:
                function = "@in" if kind == "in" else f"_{kind}_"
                node = self._operation(self._take(), function, node, self._binary(precedence))
        return node

    def _unary(self) -> Node:
        self._require(_STARTS)
        first = self._peek()
        start = self._index
        if first.kind not in ("!", "-") or (first.kind == "-" and self._peek(1).kind in _SIGNED):
            return self._member()
        while last := self._accept(first.kind):
            if last.kind == "-" and self._peek().kind not in _STARTS - {"!"}:
                self._no_alternative(last)
        self._require(_STARTS, is_extraneous=True)
        cancels_out = (self._index - start) % 2 == 0
        operand = self._member()
        if cancels_out:
            return operand
        return self._operation(first, f"{first.kind}_", operand)

    def _operation(self, operator: Token, function: str, *operands: Node) -> Node:
        return call(operator.position, function, *operands)

    # --- fields, indexes and calls --------------------------------------------------------------

    def _member(self) -> Node:
        node = self._primary()
        while True:
            if dot := self._accept("."):
                node = self._selection(node, dot)
            elif bracket := self._accept("["):
                self._require(_STARTS | {"?"})
                function = "_[?_]" if self._accept("?") else "_[_]"
                node = self._operation(bracket, function, node, self._expression("]"))
                self._close("]")
            else:
                return node

    def _selection(self, operand: Node, dot: Token) -> Node:
        if self._accept("?"):
            field = Node("const_expr", operand.position, string_value=self._field())
            return self._operation(dot, "_?._", operand, field)
        if self._peek().kind not in _FIELDS:
            self._no_alternative(dot)
        if self._peek().kind == "IDENTIFIER" and self._peek(1).kind == "(":
            return self._call(operand, self._take().text)
        return Node("select_expr", dot.position, operand=operand, field=self._field())

    def _field(self) -> str:
        self._require(_FIELDS)
        return self._take().text.strip("`")

    def _call(self, target: Node | None, name: str) -> Node:
        position = self._take().position
        args = []
        self._require(_STARTS | {")"})
        if self._peek().kind != ")":
            args.append(self._expression(",", ")"))
            while self._accept(","):
                args.append(self._expression(",", ")"))
        self._close(")")
        try:
            return expand(position, target, name, args, has_bind=self._has_bind)
        except MacroError as error:
            self._issues.append(error.issue)
            return call(error.issue.position, name)

    # --- names and literals ---------------------------------------------------------------------

    def _primary(self) -> Node:
        self._require(_STARTS)
        match self._peek().kind:
            case "(":
                self._take()
                node = self._expression(")")
                self._close(")")
                return node
            case "[":
                return self._list()
            case "{":
                return self._struct(self._peek().position, "")
            case "." | "IDENTIFIER":
                return self._name()
        return self._literal()

    def _name(self) -> Node:
        """Parse a variable, a call of a global function, or an object such as `a.B{c: 1}`."""
        first = self._peek()
        prefix = "." if self._accept(".") else ""
        if self._peek().kind != "IDENTIFIER":
            self._no_alternative(first)
        length = 1
        while self._peek(length).kind == "." and self._peek(length + 1).kind == "IDENTIFIER":
            length += 2
        if self._peek(length).kind == "{":
            type_name = prefix + "".join(self._take().text for _ in range(length))
            return self._struct(first.position, type_name)
        name = self._take()
        if name.text in RESERVED:
            self._issues.append(Issue(first.position, f"reserved identifier: {name.text}"))
        if self._peek().kind == "(":
            return self._call(None, prefix + name.text)
        return Node("ident_expr", name.position, name=prefix + name.text)

    def _literal(self) -> Node:
        position = self._peek().position
        minus = self._accept("-")
        if minus and self._peek().kind not in _SIGNED:
            self._no_alternative(minus)
        try:
            return Node("const_expr", position, **decode(self._take(), -1 if minus else 1))
        except ValueError as error:
            self._issues.append(Issue(position, str(error)))
            return Node("const_expr", position)

    def _list(self) -> Node:
        position = self._peek().position
        elements, optional = [], []
        for index, is_optional in enumerate(self._items(_STARTS, "]")):
            elements.append(self._expression(",", "]"))
            if is_optional:
                optional.append(index)
        return Node("list_expr", position, elements=elements, optional_indices=optional)

    def _struct(self, position: int, type_name: str) -> Node:
        """Parse the braces of an object, or of a map if `type_name` is empty."""
        entries = []
        for is_optional in self._items(_FIELDS if type_name else _STARTS, "}"):
            fields: dict[str, object] = {"optional_entry": is_optional}
            if type_name:
                fields["field_key"] = self._field()
            else:
                fields["map_key"] = self._expression(":")
            colon = self._expect(":", _STARTS)
            entries.append(Node(ENTRY, colon.position, value=self._expression(",", "}"), **fields))
        return Node("struct_expr", position, message_name=type_name, entries=entries)

    def _items(self, starts: Collection[str], closing: str) -> Iterator[bool]:
        """Consume brackets and commas. Yield before each item whether it is marked with `?`."""
        self._take()
        self._require((*starts, "?", ",", closing))
        if not self._accept(","):
            while self._peek().kind in starts or self._peek().kind == "?":
                yield self._accept("?") is not None
                self._require((",", closing))
                self._accept(",")
        self._close(closing)

    # --- tokens and errors ----------------------------------------------------------------------

    def _peek(self, ahead: int = 0) -> Token:
        index = self._index + ahead
        return self._tokens[index if index < len(self._tokens) else -1]

    def _take(self) -> Token:
        self._index += 1
        return self._tokens[self._index - 1]

    def _accept(self, kind: str) -> Token | None:
        return self._take() if self._peek().kind == kind else None

    def _close(self, bracket: str) -> None:
        self._expect(bracket, (*_PRECEDENCE, ".", "[", *self._ends[-1]))

    def _expect(self, kind: str, following: Collection[str]) -> Token:
        """Consume a token. It is reported as missing if one of `following` is in its place."""
        token = self._peek()
        if kind not in (token.kind, self._peek(1).kind) and token.kind in following:
            self._syntax_error(f"missing '{kind}' at {quoted(token.text)}")
        self._require((kind,))
        return self._take()

    def _require(self, kinds: Collection[str], *, is_extraneous: bool = False) -> None:
        """Fail unless the next token is of one of these kinds."""
        if self._peek().kind in kinds:
            return
        names = [k if k.isupper() else f"'{k}'" for k in _ORDER_IN_ERRORS if k in kinds]
        expected = names[0] if len(names) == 1 else "{" + ", ".join(names) + "}"
        problem = "extraneous" if is_extraneous or self._peek(1).kind in kinds else "mismatched"
        self._syntax_error(f"{problem} input {quoted(self._peek().text)} expecting {expected}")

    def _no_alternative(self, first: Token) -> NoReturn:
        text = self._source[first.position : self._peek().position + len(self._peek().text)]
        self._syntax_error(f"no viable alternative at input {quoted(text)}")

    def _syntax_error(self, text: str) -> NoReturn:
        self._fail(Issue(self._peek().position, f"Syntax error: {text}"))

    def _too_deep(self, position: int) -> NoReturn:
        self._fail(Issue(position, f"Exceeded max recursion depth of {DEPTH_MAX} when parsing."))

    def _fail(self, *last: Issue) -> NoReturn:
        issues = sorted((*self._issues, *last))[:ISSUES_MAX]
        raise InvalidExpression(describe(self._source, *issues))


def _balanced(operands: list[Node], operators: list[Token]) -> Node:
    """Join a chain of `&&` or `||` as a balanced tree, so that long chains stay shallow."""
    if not operators:
        return operands[0]
    middle = len(operators) // 2
    left = _balanced(operands[: middle + 1], operators[:middle])
    right = _balanced(operands[middle + 1 :], operators[middle + 1 :])
    return call(operators[middle].position, f"_{operators[middle].kind}_", left, right)
