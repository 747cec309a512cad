"""What a cluster keeps on disk.

layout.py lock.py             the cluster's directory, and its lock
own_names.py                  the names in it that `down` deletes
config_files.py stored_text.py
                              the config files that it was started with, and their encodings
creation_log.py pod_audit.py  the audit logs that chaos tests read
"""
