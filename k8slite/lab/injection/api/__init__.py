"""Faults of the API that are aimed at one identity, and the record of its requests.

`hook.py` stands between the connections and the pipeline. The rest is loaded when the cluster's
owner first uses it. `k8slite.lab.faults.api_faults` describes the faults.
"""
