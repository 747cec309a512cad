"""What a cluster keeps on disk.

layout.py lock.py             the cluster's directory, and its lock
config_files.py               the config files that it was started with
creation_log.py pod_audit.py  the audit logs that chaos tests read
"""
