"""Container runtimes behind one interface: oci, process, cri, fake and none."""
