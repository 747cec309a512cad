"""Compares the objects that controllers create with those recorded from Kubernetes."""
