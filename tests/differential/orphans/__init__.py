"""Compares what controllers do after `kubectl delete --cascade=orphan` and a new apply."""
