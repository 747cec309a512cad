"""Renders a run as a self-contained HTML report and as a Perfetto trace.

Python renders the verdict, so it can be read without JavaScript. The viewer in `assets` draws the
rest from the journal's records; the dashboard feeds the same viewer with a run that goes on.

files.py directory.py             write a report, in a directory that may hold the user's files
results/ conclusion.py            the verdict on a terminal and in files, and its wording
document.py views.py              the page, and the sections that the viewer fills
updates.py requests.py calls.py   the viewer's data
sequence.py anomaly.py pods.py    the sections for violations, transaction anomalies and pods
trace.py                          the Perfetto trace
"""

from k8slite.lab.report.files import write_report

__all__ = ["write_report"]
