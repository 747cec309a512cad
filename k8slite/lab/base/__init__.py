"""What all parts of the laboratory share: reading values from files, and running commands."""
