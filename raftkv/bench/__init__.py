"""The benchmarks of the store: `raftkv bench`.

table.py command.py           the benchmarks by name, and their shared flags and output
scenarios/                    the benchmarks themselves
cells.py                      measures one store under one load
stores/ processes.py          run raftkv and etcd for a measurement
hosts/ sites/                 members on other machines, and models of distant sites
load/ children.py             the load generators, and their processes
testbed.py disk.py cores.py   inspect the machines, choose a disk, and divide the CPU cores
latency.py disturbance.py     latency histograms, and the CPU time that other programs took
report/                       tables, plots and conclusions
"""
