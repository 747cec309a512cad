"""A node's host: what `hostPath` volumes, `hostPID` pods and CNI plugins see.

interface.py  `NodeHost`, which is all that the rest of the kubelet knows; start here
shared.py     the machine itself, for plain processes and with `--isolated-nodes=false`
isolated.py   a host with its own root, process 1 and machine ID: the default
files.py      where a host's files are, and how a path is resolved among them
install.py    fills the disk of a new isolated host
tree.py       mounts the root of an isolated host
devices.py    fills its /dev
kernel_settings.py
              its copies of the machine's settings in /proc/sys and /sys
loop_devices.py
              detaches what its pods have attached
init.py       starts its process 1
reboot_requests.py
              the scripts of process 1, `reboot`, `shutdown` and `systemctl`
name_files.py its /etc/hosts and /etc/resolv.conf

The root of an isolated host is mounted outside the cluster's directory, so that deleting the
cluster cannot descend into the machine's files. `kubelet/cleanup.py` shuts either kind of host
down, and the next kubelet boots it.
"""
