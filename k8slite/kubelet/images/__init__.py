"""Images: references, registries, archives, layers and their store.

The image store:
store.py reference.py config.py       the store, image names, and how an image runs; start here
layers.py compression.py merge.py tree.py
                                      unpack, combine and read layers
archive.py naming.py export.py        load and save image archives
uses.py garbage.py                    which images are in use, and which to remove

Pulling:
puller.py child.py pull.py            pull each image in a child process
registry.py transport.py challenge.py cache.py
                                      the registry client, and its cache of blobs
credentials.py logins.py helpers.py   registry credentials
mirrors.py containerd_hosts.py node_network.py offline.py
                                      which registries are reached, and how
advice.py                             the remedies in error messages

Building from this machine's files:
build.py build_archive.py             build into the store, or into a tar file
build_cache.py fingerprints.py        reuse earlier builds whose files are unchanged
host_files.py programs.py elf.py node_packages.py
                                      collect a program with its libraries
python_app.py python_selection.py python_packages.py python_uses.py
                                      collect a Python program with the packages that it uses
builtin.py applets.py stand_ins.py    the built-in busybox image
"""
