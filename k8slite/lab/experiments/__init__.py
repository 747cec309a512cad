"""Runs experiments: a single run, a batch of files, a range of seeds, or a comparison.

experiment.py           one run, from its plan to the report; start here
on_processes.py         the part of a run that needs real processes
pool.py                 runs many jobs in worker processes
capacity.py             decides how many jobs fit
events.py               the progress that a worker reports
progress.py             shows the progress of a run
batch.py batch_runs.py  `chaos run`, with one or more files
sweep.py                `--seeds`, with simulating.py and shrinking.py
comparison/             `--vary` and `--repeat`
"""
