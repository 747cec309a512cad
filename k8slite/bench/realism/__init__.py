"""`k8slite bench realism`: the same faults on three control planes, as their clients see them."""
