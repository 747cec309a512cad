"""The entries of `expect` that the runner probes while the experiment goes on."""
