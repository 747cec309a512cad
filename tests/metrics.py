"""Reads values from Prometheus' text format."""

import re


def total(text, name, **labels):
    """Sum the samples of a metric that have these labels. There must be at least one."""
    wanted = {f'{label}="{value}"' for label, value in labels.items()}
    samples = re.findall(rf"^{name}(?:{{(.*)}})? (\S+)", text, re.MULTILINE)
    values = [float(value) for found, value in samples if wanted <= set(found.split(","))]
    assert values, f"no sample of {name} with {labels}"
    return sum(values)
