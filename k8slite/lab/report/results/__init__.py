"""Shows a verdict: as a summary on a terminal, and as the files of `--report`."""

from k8slite.lab.report.results.files import write_junit, write_results
from k8slite.lab.report.results.summary import show_verdict

__all__ = ["show_verdict", "write_junit", "write_results"]
