"""Volumes of CSI drivers."""
