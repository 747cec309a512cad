"""Runs experiments: a single run, a batch of files, a range of seeds, or a comparison.

experiment.py  one run, from the cluster to the report; start here
pool.py        runs many jobs in worker processes
capacity.py    decides how many jobs fit
events.py      the progress that a worker reports
progress.py    shows the progress of a run
batch.py       `chaos run`, with one or more files
sweep.py       `--seeds`, with simulating.py and shrinking.py
comparison/    `--vary` and `--repeat`
"""
