"""The `cri` runtime: uses a container runtime with CRI, by default a containerd for each node.

opening.py runtime.py               the `Runtime`; start here
client.py messages.py config.py     the calls, their messages, and our configurations as messages
images.py registry.py               the runtime's images, and how it gets those of our store
sandbox_network.py                  prepares a sandbox for the node's pod network
streams.py logs.py                  exec and attach; log rotation
containerd.py containerd_files.py handlers.py
                                    a node's own containerd, and its RuntimeClass handlers
external.py external_removal.py     a node's pods in a runtime that others manage
"""
