"""The version of k8slite, raftkv and netsim, which are released together.

This is the only place that has it: the build reads it from here.
"""

VERSION = "2.0.0"
