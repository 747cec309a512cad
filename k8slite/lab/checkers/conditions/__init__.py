"""The `expect` conditions that the runner probes during an experiment."""
