"""Runs a scenario in a world, and writes its journal.

run.py                            one whole run; start here
setup.py applying.py              apply the manifests, each when its CRD and webhooks are there
first_start.py                    arms the faults of a first start
steps.py early_end.py             carry out the steps, and skip those after a certain failure
nemesis.py aiming.py scripts.py   inject faults, resolve their targets, and run scripted ones
maintenance.py cluster_tasks.py   maintenance tasks of applications and of the control plane
observers/                        record what the cluster does
secrets.py                        reads the passwords that no output may show
"""
