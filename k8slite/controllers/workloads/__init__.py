"""Controllers that run pods, such as Deployments, and disruption budgets.

replicaset.py                       ReplicaSets and ReplicationControllers; start here
deployment.py rollout.py deployment_status.py
                                    Deployments, the steps of a rollout, and its status
revisions.py rollback.py            the history of a Deployment
statefulset.py stateful_plan.py stateful_claims.py
                                    StatefulSets, their next step, and their volume claims
daemonset.py daemon_surge.py        DaemonSets, and their updates with surge
history.py                          the ControllerRevisions of StatefulSets and DaemonSets
pod_fleet.py pods.py deletion_order.py
                                    watch, create and delete the pods of a workload
disruption.py stale_disruptions.py  PodDisruptionBudgets, and outdated DisruptionTarget conditions
"""
