"""What containers are given from their pod: variables, the downward API, and DNS files."""
