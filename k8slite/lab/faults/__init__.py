"""The faults that the laboratory can inject.

A fault only describes its effect, as a value from `effects.py`. `lab/injection` applies it.

A pod fault consists of a pod selection and an effect. Each effect declares its requirements in
`pod_traits.py`, so an impossible scenario is rejected before a cluster starts. Graceful restarts
are delegated to the kubelet, because only the kubelet knows a pod's hooks and stop signals.

values.py effects.py effect_values.py
                            the base class of faults, and their effects; start here
kinds/ api_faults.py scripted.py mesh/
                            built-in faults, API faults, users' code, and Chaos Mesh manifests
vocabulary.py options.py methods.py
                            the table of faults, and their forms in files, flags and Python
pods.py pod_faults.py pod_traits.py
                            pod faults, and what each requires
points.py file_changes.py   crash points, and changes of stopped pods' files
states.py                   the state of links, disks and clocks, given all active faults
world.py injection.py       the runner's interface for faults, and the record of an injected one
api_requests.py api_evidence.py
                            what an API server reports about API faults
search_profile.py           how the search uses a fault
"""
