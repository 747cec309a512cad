"""The world of real processes: a cluster as `k8slite up` starts it.

world.py fixture.py             a running cluster as a `World`, and for a pytest test; start here
clusters.py series.py           create or find a cluster, and run one scenario after another on it
node_disks.py                   the own files of isolated nodes
without_containers.py           what a scenario may do on a machine without containers
node_sockets.py brief_stream.py source_ports.py destinations.py rebooted_nodes.py
                                connect loads to Services, and learn which pod answered
addresses.py                    observes a virtual address
client_places.py client_keeper.py
                                run application clients in the networks of pods
inspecting.py audit_events.py   observe pods, and their API writes
tracking.py data_guard.py trash_of_runs.py
                                protect the data in a user's cluster
restorer.py restored_files.py   carry out the plan of a restore from the trash
"""
