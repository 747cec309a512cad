"""The `process` and `oci` runtimes, which the kubelet runs with one shim per container.

runtime.py backend.py             the common runtime, and its interface to the backends; start here
process.py oci/                   the backends: ordinary processes, and runc or crun
command.py images.py records.py   a container's command, its image, and its record on disk
execute.py interactive.py pipes.py
                                  exec, with captured output or for a connected client
attach.py ports.py                attach and port-forward
marks.py sessions.py usage.py     find and signal a container's processes, and measure their usage
"""
