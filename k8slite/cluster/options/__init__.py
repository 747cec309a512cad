"""The options of `k8slite up`, for the command line and for Python, and their checks."""
