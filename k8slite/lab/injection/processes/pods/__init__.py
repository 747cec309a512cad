"""Injects faults into the pods of a real cluster.

    supervisor (delegate.py) --> injector (injector.py) <-- kubelets: may this container start?
                                   +-- a mechanism for each family of effects (mechanisms.py)

The injector is one process, which starts with the first fault of pods. It is no part of any node,
so other faults do not affect it. While it is dead, packets pass and containers start,
unless volumes have disks.

Pod networks: Nodes pass packets through NFQUEUE to a helper process, which drops them or releases
them late. This needs neither netem nor root, and it sees the pod addresses behind a Service. The
kubelet checks with the helper before it starts a container, so a new pod cannot escape an active
fault.

Pod disks: A volume becomes an ext4 file system on a loop device, whose image is served by a small
FUSE server (`cloud/disks.py`). The server can delay flushes, or simulate power loss by undoing all
writes since the last flush. This works without modifying the application or freezing a file system.
When the cluster stops, the files move back to a plain directory.

Pod clocks: A tracer attaches to the pod's processes with ptrace, and redirects the clock functions
in their vDSO. `LD_PRELOAD` would miss Go programs and static binaries, and time namespaces cannot
change the wall clock. An offset expires unless the tracer renews it, so the clocks recover if the
tracer dies.

Crash points: While a fault is waiting for a crash point, the same tracer stops each thread at every
syscall. A seccomp filter would be faster, but could not be removed afterwards. At the crash point,
the tracer holds the thread while the injector kills or pauses the pod in the usual way. Sync errors
are injected in the FUSE server, so that the kernel really loses the unwritten pages.
"""
