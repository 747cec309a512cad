"""Draws a run: as one offline HTML file, and as a trace for Perfetto.

Python renders the verdict, so it can be read without JavaScript. The viewer in `assets` draws the
rest from the journal's records; the dashboard feeds the same viewer with a run that goes on.
"""

from k8slite.lab.report.files import write_report

__all__ = ["write_report"]
