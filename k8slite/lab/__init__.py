"""The chaos lab: injects faults into clusters under load, then records and checks the results.

Users reach it through `k8slite chaos`, `k8slite.experiments` and `k8slite.testing`.
ARCHITECTURE.md shows its layers, and follows one experiment through them.

From the top layer down:
tools/                the search, the dashboard and other commands
kits/                 one folder for each kind of software that is tested
suites/               the framework of the kits' ready-made suites
experiments/          one experiment from cluster to report, and the pool that runs many
worlds/               real, light and simulated clusters
runner/               carries out a scenario, and writes its journal
scenario/             the file format
workloads/ report/    clients that send requests, and views of a journal
checkers/ injection/  turn a journal into a verdict (pure), and apply and heal faults
faults/               faults as values
objects/ world.py     a cluster's objects, and the runner's interface to a cluster
targets/              what a fault can hit
journal/ base/        the records of a run, and shared utilities
engines/              what is known about particular databases and operators
"""
