"""The verbs of ordinary resources, and the steps that they share."""
