"""Short ways to write histories of transactions."""

import json
import re

from k8slite.lab.journal.jepsen import read_history


def calls_of(lines):
    return read_history("\n".join(map(json.dumps, lines)).encode(), "append")


def lines_of(*transactions, in_turn=False):
    """Each transaction is a text such as "fail: x+1 y=23", in which y is read as [2, 3].

    All overlap, unless they run `in_turn`. One that begins with "again:" has the process before.
    """
    pairs, process = [], 0
    for text in transactions:
        word, _, operations = text.rpartition(":")
        process += word != "again"
        answers = [
            ["append", key, int(digits)] if sign == "+" else ["r", key, list(map(int, digits))]
            for key, sign, digits in re.findall(r"(\w)([+=])(\d*)", operations)
        ]
        asked = [[f, key, None if f == "r" else value] for f, key, value in answers]
        line = {"process": process, "type": "invoke", "f": "txn", "value": asked}
        ending = {"type": word} if word in ("fail", "info") else {"type": "ok", "value": answers}
        pairs.append((line, line | ending))
    return [line for group in (pairs if in_turn else zip(*pairs, strict=True)) for line in group]
