# Two scheduler profiles: the default one, and one that places related pods on nearby GPUs.
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
podInitialBackoffSeconds: 1
profiles:
  - schedulerName: default-scheduler
  - schedulerName: gpu-scheduler
    plugins:
      multiPoint:
        enabled:
          - name: GpuLocality
            weight: 10
    pluginConfig:
      - name: GpuLocality
        args:
          blockLabel: example.com/gpu-block
          groupLabel: example.com/gpu-group
      - name: NodeResourcesFit # use up one node's GPUs before the next node's
        args:
          scoringStrategy:
            type: MostAllocated
            resources:
              - name: nvidia.com/gpu
                weight: 1
