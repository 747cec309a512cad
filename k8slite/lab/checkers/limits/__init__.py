"""The `expect` entries that set a limit on a measured duration or rate."""
