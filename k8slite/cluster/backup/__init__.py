"""Whole-cluster backups: `saving` writes an archive, and `restoring` creates a cluster from it.

saving.py restoring.py              the two operations; start here
archive.py manifest.py contents.py  the file format, its first entry, and validation of a whole file
reading.py objects.py               read all keys of the store at one revision
settings.py trees.py sparse.py      copy config files, volumes and images
node_disks.py                       copies the user's data on the disks of nodes
relocation.py                       adapts objects to the new cluster's name and addresses
"""
