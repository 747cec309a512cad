"""Injects API faults for a single client identity, and records that client's requests.

`hook.py` stands between the connections and the pipeline. The rest is loaded when the cluster's
owner first uses it. `k8slite.lab.faults.api_faults` describes the faults.

API faults are kept in the store, so all API servers count the same requests. To a watch, a fault
looks like a full socket buffer, which means that it cannot skip or reorder events.
"""
