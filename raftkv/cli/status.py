"""`raftkv status`: the state of every member."""

from __future__ import annotations

import argparse
from typing import Any

from humanize import naturalsize

from raftkv.cli.output import write, write_json, write_table
from raftkv.cli.requests import add_request
from raftkv.cli.survey import exit_code, report, take_survey
from raftkv.client import KvClient


def add_command(commands: Any) -> None:
    what = "show the role, term, revision and size of every member"
    parser = add_request(commands, "status", what, _status, limits_itself=True)
    parser.description = (
        f"{parser.description} Exit code 3: there is no quorum, or a member is missing; 1: a "
        "member has an alarm, or the endpoints belong to different stores."
    )


async def _status(kv: KvClient, arguments: argparse.Namespace) -> int:
    survey = await take_survey(kv, arguments.timeout)
    found = {str(address): survey.statuses.get(address) for address in survey.answers}
    for row in survey.unlocated():
        found.setdefault(row.peer_address or str(row.id), None)
    if arguments.output == "json":
        write_json(found)
    else:
        write_table(STATUS_HEADINGS, [_status_row(*each) for each in found.items()])
        for status in survey.statuses.values():
            if status.get("data_lost"):
                write(f"{status['name']}: {status['data_lost']}")
    problems = list(survey.problems())
    report(problems)
    return exit_code(problems)


STATUS_HEADINGS = (
    "ADDRESS",
    "NAME",
    "ROLE",
    "TERM",
    "REVISION",
    "COMPACTED",
    "INDEX",
    "APPLIED",
    "SIZE",
    "MEMORY",
    "WATCHES",
)


def _status_row(address: str, status: dict[str, Any] | None) -> list[Any]:
    if status is None:
        return [address, "-", "does not answer", *["-"] * (len(STATUS_HEADINGS) - 3)]
    return [
        address,
        status["name"],
        "data lost" if status.get("data_lost") else status["role"],
        status["term"],
        status["revision"],
        status["compact_revision"],
        status["raft_index"],
        status["raft_applied"],
        naturalsize(status["db_size"], binary=True),
        naturalsize(status["memory"], binary=True),
        status["watches"],
    ]
