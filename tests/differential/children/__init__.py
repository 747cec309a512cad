"""Compares the objects that controllers create with those recorded from Kubernetes.

Times, UIDs and name suffixes are masked, and `ACCEPTED` lists the two intended differences.
"""
