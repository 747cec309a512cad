"""Keeps the ordinary work of an isolated node's containers off the machine.

It guards against mistakes, not against attacks. The wrapper runs this code without site-packages,
so it uses the standard library only. `shim/covers.py` hides the settings in /proc and /sys.

node.py     what a booted node tells its runtime
bundle.py   limits the devices, capabilities, syscalls and namespaces in an OCI bundle; start here
devices.py  the devices that a node may use
wrapper.py  applies all that between the node's containerd and runc
"""
