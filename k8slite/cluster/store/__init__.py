"""The members of a cluster's own store.

members.py    which id each member has, and which members must have data
joining.py    a new member adds itself to the running store
opening.py    opens any store through its backend, for API servers and backups
advice.py     what users are told when a majority is lost
interface.py  what the procedures need from a store, be it raftkv or etcd
raftkv_data.py  raftkv's side of that interface
snapshots.py  puts the store back to a snapshot
directories.py  exchanges the members' data directories
runbook.py    carries out the steps of a procedure, and prints them
recovery.py   examines the members' directories, and forces a new quorum
etcd.py       an external etcd, in place of these members
plugin.py     a plugin's store, in place of these members
"""
