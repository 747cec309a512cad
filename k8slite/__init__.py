"""A highly available Kubernetes on one machine. See `k8slite.testing` and `k8slite.client`.

Kubernetes:
api/ client/                      objects and their rules (pure), and the client of the API
apiserver/ controllers/ scheduler/ cloud/
                                  the control plane
kubelet/ proxy/ dns/ network/     the nodes
streaming/                        the protocols of exec, attach and port-forward
recovery.py                       keeps an error in one item from ending a component

Running and testing clusters:
cluster/ programs/                a cluster of processes, and their entry points
lab/                              faults, scenarios, checkers and reports
testing/ experiments/ stores.py   the public API for tests, chaos experiments and store plugins
cli/ demo/ bench/                 the `k8slite` command, its demo, and benchmarks

Support:
grammar/                          parses users' files
pinned_code.py                    keeps a process from mixing two versions of k8slite
codegen/                          generates the API schema and parts of the manual
"""
