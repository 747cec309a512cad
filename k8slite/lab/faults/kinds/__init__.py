"""The built-in process, network, disk and clock faults. `vocabulary.FAULTS` lists them."""
