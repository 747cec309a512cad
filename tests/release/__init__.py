"""The record of what releases offered (tests/released.txt), and its comparison with this checkout.

`python -m tests.release` prints what is broken. With `--renew` it adds this version to the record.
Neither needs git. griffe was not used, because it reads source code: it sees neither the
constructors of attrs nor the former names that an import hook provides.
"""
