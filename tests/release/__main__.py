"""Prints what releases offered and this checkout has broken, or adds a release to the record."""

import argparse
import sys

from raftkv.base.version import VERSION
from tests.release import commands, defaults, names, probes, record
from tests.release.check import RECORD, broken, promised


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.release", description=__doc__)
    parser.add_argument("--renew", action="store_true", help=f"record what {VERSION} has added")
    parser.add_argument("--quick", action="store_true", help="run no commands, start no cluster")
    arguments = parser.parse_args()
    if arguments.renew and arguments.quick:
        parser.error("--renew needs the commands that --quick leaves out")
    earlier = promised()
    seen = {*commands.offered(), *([] if arguments.quick else probes.offered())}
    found = broken((f for f in earlier if not (arguments.quick and f.kind == "probe")), seen)
    if arguments.renew and not found:
        seen.update(names.offered(fact for fact in earlier if fact.kind == "module"))
        seen.update(defaults.offered([fact for fact in seen if fact.kind == "module"]))
        if added := seen - earlier:
            RECORD.write_text(RECORD.read_text() + record.section(VERSION, added))
        print(f"{RECORD.name} has {len(added)} new entries for {VERSION}")
    return "\n".join(found) or 0


sys.exit(main())
