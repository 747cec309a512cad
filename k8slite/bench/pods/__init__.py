"""`k8slite bench pods`: the cost of real pods on k8slite and on Kubernetes."""
