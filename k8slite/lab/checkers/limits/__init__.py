"""The entries of `expect` that limit a measured time or share."""
