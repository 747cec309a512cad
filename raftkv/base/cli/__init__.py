"""What the commands have in common: parser, tables, progress and colour."""
