"""The built-in faults of processes, networks, disks and clocks. `vocabulary.FAULTS` lists them."""
