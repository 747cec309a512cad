# Prometheus' config file. The job names are those that kubernetes-mixin and etcd-mixin expect.
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [rules.yaml]
scrape_configs:
- job_name: apiserver
  scheme: https
  authorization: &token {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
  tls_config: &ca {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
  kubernetes_sd_configs: [{role: endpoints, namespaces: {names: [default]}}]
  relabel_configs:
  - {action: keep, source_labels: [__meta_kubernetes_service_name], regex: kubernetes}

- job_name: etcd
  kubernetes_sd_configs: &system-pods [{role: pod, namespaces: {names: [kube-system]}}]
  relabel_configs:
  - {action: keep, source_labels: [__meta_kubernetes_pod_label_component], regex: etcd}
  - {target_label: __address__, source_labels: [__meta_kubernetes_pod_ip], replacement: "$1:2381"}
  - &pod-name {target_label: pod, source_labels: [__meta_kubernetes_pod_name]}

- job_name: kube-scheduler
  scheme: https
  authorization: *token
  tls_config: *ca
  kubernetes_sd_configs: *system-pods
  relabel_configs:
  - {action: keep, source_labels: [__meta_kubernetes_pod_label_component], regex: kube-scheduler}
  - {target_label: __address__, source_labels: [__meta_kubernetes_pod_ip], replacement: "$1:10259"}
  - *pod-name

- job_name: kube-controller-manager
  scheme: https
  authorization: *token
  tls_config: *ca
  kubernetes_sd_configs: *system-pods
  relabel_configs:
  - {action: keep, source_labels: [__meta_kubernetes_pod_label_component], regex: kube-controller-manager}
  - {target_label: __address__, source_labels: [__meta_kubernetes_pod_ip], replacement: "$1:10257"}
  - *pod-name

- job_name: kube-proxy
  kubernetes_sd_configs: *system-pods
  relabel_configs:
  - {action: keep, source_labels: [__meta_kubernetes_pod_label_k8s_app], regex: kube-proxy}
  - {target_label: __address__, source_labels: [__meta_kubernetes_pod_ip], replacement: "$1:10249"}
  - *pod-name

- job_name: kube-dns
  kubernetes_sd_configs: *system-pods
  relabel_configs:
  - {action: keep, source_labels: [__meta_kubernetes_pod_label_k8s_app], regex: kube-dns}
  - {target_label: __address__, source_labels: [__meta_kubernetes_pod_ip], replacement: "$1:9153"}
  - *pod-name
