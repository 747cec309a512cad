"""Whole-cluster backups: `saving` writes an archive, and `restoring` creates a cluster from it."""
