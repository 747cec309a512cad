"""A compatibility alias for `raftkv.base.process_metrics`."""

from raftkv.base.process_metrics import process_text

__all__ = ["process_text"]
