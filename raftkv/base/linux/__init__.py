"""The real machine: sockets, files, syncs and scheduling, with few system calls."""
