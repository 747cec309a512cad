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

The injector:
injector.py mechanisms.py mechanism.py
                                      the process, its mechanisms, and their base class; start here
delegate.py requests.py channel.py kubelet_requests.py
                                      its connections to the supervisor, the kubelets and the
                                      proxies
known_pods.py aiming.py external_targets.py ledger.py
                                      track pods, choose the victims, and persist the faults

Processes:
signals.py restarts.py processes.py   kill, pause and restart containers
stress.py stressor.py                 CPU and memory stress

Networks:
filters.py traffic.py shaping.py packets.py
                                      decide what happens to each packet
node_network.py packet_hooks.py packet_queue.py
                                      apply that in the nodes' namespaces
node_links.py                         read what a network add-on has made of a node
relays.py relayed_net.py              apply it in the proxies' relays, for pods that are processes
resets.py connections.py              reset TCP connections

Disks:
volume_faults.py disks.py volumes.py  faults of volumes, and which volumes they may touch
pod_files.py volume_copies.py         change their files, and copy them after a crash

Clocks and crash points:
clocks.py calls.py call_rules.py tracers.py
                                      the mechanisms, which start a tracer for each pod
clock_tracer.py clock_threads.py interrupted_waits.py
                                      the tracer, and its use of ptrace
vdso.py vdso_arm64.py                 shift a process's clock
call_tracer.py system_calls.py file_calls.py traced_files.py short_writes.py
                                      decode, hold, delay or fail file syscalls
"""
