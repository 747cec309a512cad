"""The scenario data model and file format."""
