"""A program that tells where the database server in its pod keeps its data and log.

It runs beside a pod like a client, and answers `{"f": "directories", "value": PORT}`.
"""

import contextlib
import json
import os
import sys
from pathlib import Path

from k8slite.lab.engines import ENGINES

LISTENING = "0A"


def open_files(process: Path) -> set[str]:
    found = set()
    with contextlib.suppress(OSError):
        for descriptor in (process / "fd").iterdir():
            with contextlib.suppress(OSError):
                found.add(os.readlink(descriptor))
    return found


def listening_sockets(port: int) -> set[str]:
    tables = filter(Path.exists, (Path("/proc/self/net", name) for name in ("tcp", "tcp6")))
    rows = (line.split() for table in tables for line in table.read_text().splitlines()[1:])
    own = (row for row in rows if row[3] == LISTENING and row[1].endswith(f":{port:04X}"))
    return {f"socket:[{row[9]}]" for row in own}


def directories_of(port: int) -> list[str]:
    """Find the data and log directories of the process that listens on a port.

    Some servers reveal these to no query, or not to a user without privileges.
    """
    sockets = listening_sockets(port)
    found: set[str] = set()
    for process in Path("/proc").glob("[0-9]*"):
        files = open_files(process)
        if files.isdisjoint(sockets):
            continue
        data = [(e, name) for e in ENGINES.values() for name in files if e.data_files.search(name)]
        found.update(os.path.dirname(name) for _, name in data)
        if not all(engine.works_in_data_directory for engine, _ in data):
            continue
        with contextlib.suppress(OSError):
            found.add(directory := os.readlink(process / "cwd"))
            for link in (process / "cwd" / e.log_link for e in ENGINES.values() if e.log_link):
                if link.is_symlink():
                    found.add(os.path.normpath(os.path.join(directory, os.readlink(link))))
    return sorted(found)


def main() -> None:
    for line in sys.stdin:
        value = directories_of(json.loads(line)["value"])
        print(json.dumps({"type": "ok", "value": value}), flush=True)


if __name__ == "__main__":
    main()
