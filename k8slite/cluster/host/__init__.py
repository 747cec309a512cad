"""The machine on which a cluster runs: what it allows, and what it lacks."""
