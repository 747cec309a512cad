"""The version that the server reports, at /version and elsewhere."""

from k8slite.api.version import VERSION

__all__ = ["VERSION"]
