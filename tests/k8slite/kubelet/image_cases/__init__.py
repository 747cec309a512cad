"""Runs the same images under the `oci` runtime and under containerd, and compares the containers.

As root, `python -m tests.k8slite.kubelet.image_cases FIRST:LAST` compares the cases of these seeds.
"""
