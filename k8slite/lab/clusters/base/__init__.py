"""What tests do with a cluster on a real socket: objects, identities, operators, diagnosis."""
