"""The ways to implement Services. Each mode has a writer, and a pure part that plans."""
