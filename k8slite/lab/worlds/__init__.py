"""The clusters in which a scenario can run, behind one interface."""
