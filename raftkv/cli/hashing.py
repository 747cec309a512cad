"""`raftkv hash`: checks whether all members have the same data."""

from __future__ import annotations

import argparse
from typing import Any

import trio

from raftkv.base.host import Address
from raftkv.cli.output import write_json, write_table
from raftkv.cli.requests import add_request
from raftkv.cli.survey import exit_code, report, take_survey
from raftkv.client import KvClient
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import FutureRevision, KvError

Row = tuple[int, int, int] | str
"""(revision, compacted revision, checksum), or an error message."""


def add_commands(commands: Any) -> None:
    parser = add_request(
        commands, "hash", "compare the data of all members by checksum", _hash, limits_itself=True
    )
    parser.description = (
        "Print each member's checksum of all keys, values and history up to the same revision. "
        "Exit code 1: two members differ, or belong to different stores; 3: a member did not "
        "answer, or there is no quorum, so nothing is proven."
    )


async def _hash(kv: KvClient, arguments: argparse.Namespace) -> int:
    survey = await take_survey(kv, arguments.timeout)
    problems = list(survey.problems())
    found: dict[Address | str, Row] = dict.fromkeys(survey.answers, "does not answer")
    found.update((row.peer_address or str(row.id), "does not answer") for row in survey.unlocated())
    if any(problem.kind in ("stores", "quorum") for problem in problems):
        found.update((address, "not compared") for address in survey.statuses)
    else:
        with trio.fail_after(arguments.timeout):
            if any(status.get("auth_enabled") for status in survey.statuses.values()):
                await kv.read(("check_root",))
            found.update((await _ask_all(kv, list(survey.statuses), arguments.timeout)).items())
    hashes = {row[1:] for row in found.values() if not isinstance(row, str)}
    if arguments.output == "json":
        write_json({str(address): _json(row) for address, row in found.items()})
    else:
        rows = [
            (str(address), *(("-", "-", row) if isinstance(row, str) else _cells(row)))
            for address, row in found.items()
        ]
        write_table(("ADDRESS", "REVISION", "COMPACTED", "HASH"), rows)
    report(problems)
    if len(hashes) > 1:
        return 1
    if code := exit_code([problem for problem in problems if problem.kind != "alarm"]):
        return code
    return 3 if any(isinstance(row, str) for row in found.values()) else 0


async def _ask_all(kv: KvClient, addresses: list[Address], seconds: float) -> dict[Address, Row]:
    """Get the checksums at one revision. Repeated if members have compacted different revisions."""
    found: dict[Address, Row] = {}

    async def ask(address: Address, revision: int) -> None:
        found[address] = "does not answer"
        with trio.move_on_after(seconds / 2):
            while True:
                try:
                    found[address] = await kv.hash(address, revision)
                except FutureRevision:  # it lags
                    found[address] = "is behind"
                    await kv.pause()
                    continue
                except (*UNREACHABLE, KvError) as error:
                    found[address] = str(error) or type(error).__name__
                return

    while True:
        revision = await kv.current_revision()
        async with trio.open_nursery() as nursery:
            for address in addresses:
                nursery.start_soon(ask, address, revision)
        bounds = {row[1] for row in found.values() if not isinstance(row, str)}
        if len(bounds) <= 1:
            return {address: found[address] for address in addresses}


def _cells(row: tuple[int, int, int]) -> tuple[int, int, str]:
    return row[0], row[1], f"{row[2]:08x}"


def _json(row: Row) -> dict[str, Any]:
    if isinstance(row, str):
        return {"problem": row}
    return {"revision": row[0], "compact_revision": row[1], "hash": f"{row[2]:08x}"}
