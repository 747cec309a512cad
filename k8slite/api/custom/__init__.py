"""Custom resources: their kinds, schemas, pruning and validation."""
