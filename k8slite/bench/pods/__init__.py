"""`k8slite bench pods`: the cost of real pods on k8slite and on Kubernetes.

command.py options.py requirements.py
                                    the command, what it measures, and the programs that it needs
runner.py                           measures one fresh cluster
kubernetes.py isolation.py          run the real Kubernetes, away from the host
kubectl.py                          the client, image and pod that both clusters get
lifecycle.py transfers.py usage.py  measure pods, streams, and CPU time and memory
report.py                           combines the rounds
"""
