"""Writes the generated parts of the manual: commands, records, causes and benchmark results.

Run it at the top of a checkout. With a name and a command, it first runs that benchmark and records
its output in bench/results/NAME.json.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from k8slite.cli.command import parser as k8slite_parser
from k8slite.codegen.causes import with_causes
from k8slite.codegen.cli_reference import reference
from k8slite.codegen.journal_records import journal_records
from k8slite.codegen.results import pages_with_results, record
from raftkv.cli.command import build_parser as raftkv_parser


def generated(root: Path) -> dict[Path, str]:
    """The text that each page should have."""
    texts = {page: with_causes(text) for page, text in pages_with_results(root).items()}
    return texts | {
        root / "docs/reference/cli.md": reference(k8slite_parser(), raftkv_parser()),
        root / "docs/reference/journal-records.md": journal_records(),
    }


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m k8slite.codegen.pages", description=__doc__)
    parser.add_argument("name", nargs="?", metavar="NAME")
    parser.add_argument("command", nargs=argparse.REMAINDER, metavar="COMMAND...")
    given = parser.parse_args()
    if given.name and not given.command:
        parser.error("give the benchmark's command after the name")
    if not Path("bench/README.md").exists():
        parser.error("run this at the top of a checkout")
    try:
        if given.name:
            record(Path(f"bench/results/{given.name}.json"), given.command)
        for page, text in generated(Path()).items():
            page.write_text(text)
    except (OSError, ValueError) as error:
        sys.stderr.write(f"error: {error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
