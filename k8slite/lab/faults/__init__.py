"""The faults that the laboratory can inject.

A fault only describes its effect, as a value from `effects.py`. `lab/injection` applies it.

A pod fault consists of a pod selection and an effect. Each effect declares its requirements in
`pod_traits.py`, so an impossible scenario is rejected before a cluster starts. Graceful restarts
are delegated to the kubelet, because only the kubelet knows a pod's hooks and stop signals.
"""
