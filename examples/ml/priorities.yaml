# When there are not enough GPUs, `serving` pods preempt `batch` pods. The batch Job replaces its
# preempted pods later.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: batch
value: -10
preemptionPolicy: Never
description: May wait, and may be taken away.
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: serving
value: 1000
description: Somebody waits for the answer.
