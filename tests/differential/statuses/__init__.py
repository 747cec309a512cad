"""Records the statuses that watchers see, and compares them with those of Kubernetes.

The stories create, scale, update, break and delete objects. The test acts as the kubelet, so pods
change at the same step in both clusters. k8slite runs in simulated time, with three API servers
whose caches lag, and `--seed` varies the races.

In each step, k8slite may only show conditions and verdicts that Kubernetes showed, and must end
with the same counts and `observedGeneration`. The verdicts come from our models of kstatus and
`kubectl rollout status`. `ACCEPTED` in comparison.py lists the intended differences.

The stories in stories.txt cover CRDs, APIServices, PodDisruptionBudgets and all workload kinds
except CronJobs. After you change one, run the package with `--record STORY`. That needs `etcd`,
`kube-apiserver` and `kube-controller-manager` on the PATH.
"""
