"""Reads the YAML files that hold test cases."""

import yaml


def load_table(text):
    """Like `yaml.safe_load`, but with libyaml where it is available, which is much faster."""
    return yaml.load(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
