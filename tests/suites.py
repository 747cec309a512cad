"""Decides which tests a pytest command runs. Markers put each test in exactly one suite."""

from tests import needs
from tests.seeds import beyond_samples

SUITES = {
    "short": "not long and not campaign",
    "long": "long and not campaign",
    "campaigns": "campaign and not vm",
    "machines": "campaign and vm",
}
"""The marker expression of each suite."""


def has_marker(item, *names):
    return any(marker.name in names for marker in item.iter_markers())


def add_implied_markers(items):
    for item in beyond_samples(items, "sampled"):
        item.add_marker("long")
        item.add_marker("campaign")
    for item in items:
        if any(tool.args[0] in needs.LONG_SUITE_TOOLS for tool in item.iter_markers("tool")):
            item.add_marker("long")
    short = [item for item in items if not has_marker(item, "long", "campaign")]
    for item in beyond_samples(short, "mostly_long"):
        item.add_marker("long")


def left_out(config, items):
    """Return the tests beyond the short suite that the command does not ask for."""
    if config.getoption("--quick"):
        costly = ("long", "campaign", "slow", "root", "tool", "machine", "simulated")
        return [item for item in items if has_marker(item, *costly)]
    if config.option.markexpr:
        return []
    start = config.invocation_params.dir
    named_paths = {(start / word.partition("::")[0]).resolve() for word in config.args}
    keywords = config.option.keyword.replace("(", " ").replace(")", " ").split()
    return [
        item
        for item in items
        if has_marker(item, "long", "campaign")
        and item.path.resolve() not in named_paths
        and {item.name, item.originalname}.isdisjoint(keywords)
    ]
