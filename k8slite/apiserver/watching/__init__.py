"""The watch cache: a copy of all objects, from which reads and watches are answered."""
