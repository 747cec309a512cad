"""Ratios and plots of results.

Statistics:
spread.py comparison.py sizes.py              compare rounds, stores and cluster sizes
rounds.py outages.py                          summarize the rounds and the outages of failure runs
advice.py recommendation.py                   draw conclusions, and choose a cluster
caveats.py trust.py                           warn of misleading disks, networks and CPU contention

Output:
quorum_table.py quorum_plot.py                the results without failures
decision.py decision_page.py outage_plot.py   the results with failures
columns.py plot.py raw.py labels.py           text tables, SVG plots, CSV, and the names in them
"""
