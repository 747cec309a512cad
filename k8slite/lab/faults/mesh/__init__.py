"""Reads Chaos Mesh manifests as faults.

Every field is either implemented or rejected with an error. Defaults match Chaos Mesh.
"""

from k8slite.lab.faults.mesh.manifest import API_VERSION, MESH, ChaosMesh, Manifest

__all__ = ["API_VERSION", "MESH", "ChaosMesh", "Manifest"]
