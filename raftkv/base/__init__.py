"""Utilities shared by the store and the cluster. This package imports from neither."""
