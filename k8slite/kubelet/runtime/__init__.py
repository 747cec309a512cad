"""Container runtimes behind one interface: oci, process, cri and fake."""
