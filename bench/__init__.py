"""Tools that compare commits and record the published tables. They need a source checkout.

The benchmarks themselves are in `raftkv.bench` and `k8slite.bench`.
"""
