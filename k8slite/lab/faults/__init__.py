"""The faults that the laboratory can inject."""
