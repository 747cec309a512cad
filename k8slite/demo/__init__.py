"""`k8slite demo`: runs the shipped scenario `demo`, and checks that the machine is left clean."""
