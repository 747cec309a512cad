"""The verbs of ordinary resources, and the steps that they share.

reads.py watches.py       get, list and watch
writes.py deletes.py      create, update, patch and delete
modify.py                 the steps that all changes of a stored object share
patches.py patch_errors.py managed_fields.py
                          patch types, their errors, and field ownership
escalation.py fencing.py  refuse privilege escalation, and writes of former leaders
commits.py                commits an object together with its extra writes and quotas
"""
