"""The stores of objects behind one interface: raftkv, etcd and memory; encryption at rest."""
