"""Reads the static tokens of `--token-auth-file`."""

from __future__ import annotations

import csv
import io
import logging
import re
from typing import Final

from k8slite.apiserver.config import StaticToken
from raftkv.base.text_files import read_text

log = logging.getLogger(__name__)

FORMAT: Final = 'TOKEN,USER,UID[,"GROUP,GROUP"]'
HEADER: Final = re.compile(r"\W*token\W+user( ?name)?\W+uid\b", re.IGNORECASE)
"""A row of column names. As a credential it would let in anyone who sends "token"."""


def read_token_file(path: str) -> tuple[StaticToken, ...]:
    """Read kube-apiserver's CSV file, also as spreadsheets save it.

    Like there, a row without a token is skipped with a warning, and the last row of a token counts.
    Raises OSError, or ValueError with the line. No message shows a token.
    """
    try:
        text = read_text(path)
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
    return tokens_in(text, path)


def tokens_in(text: str, path: str) -> tuple[StaticToken, ...]:
    """Parse the contents of a static token file. Raises ValueError."""
    lines = ["" if line.lstrip().startswith(("#", "sep=")) else line for line in text.split("\n")]
    rows = [line for line in lines if line.strip()]
    delimiter = _delimiter(rows[0]) if rows else ","
    if rows[1:] and HEADER.match(rows[0]):
        lines[lines.index(rows[0])] = ""
    tokens: dict[str, StaticToken] = {}
    for number, line in enumerate(lines, 1):
        where = f"{path}:{number}"
        if line.count('"') % 2:
            raise ValueError(f"{where}: a quotation mark is not closed; rows are {FORMAT}")
        if token := _token(_cells(line, delimiter, where), where):
            if token.token in tokens:
                log.warning("%s: the token occurs twice; this row counts", where)
            tokens[token.token] = token
    return tuple(tokens.values())


def _delimiter(row: str) -> str:
    """Return the first comma, semicolon or tab in the row that occurs often enough to be its
    delimiter.
    """
    return next((each for each in row if each in ",;\t" and row.count(each) >= 2), ",")


def _cells(line: str, delimiter: str, where: str) -> list[str]:
    try:
        row = next(csv.reader(io.StringIO(line), delimiter=delimiter, skipinitialspace=True), [])
    except csv.Error as error:
        raise ValueError(f"{where}: {error}; rows are {FORMAT}") from None
    return [cell.strip() for cell in row]


def _token(row: list[str], where: str) -> StaticToken | None:
    if row in ([], [""]):
        return None
    if not row[0]:
        log.warning("%s: the row has no token, and is skipped", where)
        return None
    if len(row) < 3 or not row[1]:
        raise ValueError(f"{where}: must be {FORMAT}")
    if any(row[4:]):
        log.warning('%s: columns after the fourth are ignored; write groups as "A,B"', where)
    groups = (group.strip() for group in "".join(row[3:4]).split(","))
    return StaticToken(row[0], row[1], row[2], tuple(filter(None, groups)))
