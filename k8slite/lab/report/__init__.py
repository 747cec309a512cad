"""Renders a run as a self-contained HTML report and as a Perfetto trace.

Python renders the verdict, so it can be read without JavaScript. The viewer in `assets` draws the
rest from the journal's records; the dashboard feeds the same viewer with a run that goes on.
"""

from k8slite.lab.report.files import write_report

__all__ = ["write_report"]
