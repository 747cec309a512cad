"""The targets of faults: components, nodes and pods."""
