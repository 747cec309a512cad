"""What every component gets when it is opened.

context.py     the cluster's spec, directory and credentials
tuning.py      the cluster's timings, applied to the component's configuration
monitoring.py  a port for its metrics
"""
