apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: network-add-on}
spec:
  description: Pods talk across nodes while the add-on's agents restart, the API is down and a node reboots.
  parameters:
    install: "true"                   # a command that installs the add-on, unless the cluster has it
    agents: ""                        # a label selector; by default, all pods with hostNetwork
    agentsDown: 5s
    apiDown: 20s
    recovery: 1m
  cluster: {controlPlanes: 1, nodes: 2, disableDefaultCNI: true}
  setupTimeout: 4m
  backgroundLoad: false
  setup:
  - run: $(params.install)
  - run: |
      # look for the add-on
      kubectl get daemonsets --all-namespaces --output name | grep -q . && exit
      echo "the cluster has no add-on: install one and pass --name, or pass --set install=COMMAND"
      exit 1
  - shipped:mesh
  load:
  - http: {name: new, service: default/mesh, path: /cgi-bin/new, rate: 5}
  - http: {name: established, service: default/mesh, path: /cgi-bin/established, rate: 5}
  steps:
  - wait: 3s
  # Traffic must continue without the agents, and while they take the nodes over again.
  - restart:
      name: agent-restart
      target: {pods: {labels: "$(params.agents)", fields: spec.hostNetwork=true}}
      for: $(params.agentsDown)
  - wait: {until: {ended: agent-restart}}
  - wait: 3s
  - run: |
      # wait for the agents
      kubectl wait pods --all-namespaces --selector "$(params.agents)" --for condition=Ready \
        --field-selector spec.hostNetwork=true,status.phase=Running --timeout 110s
  - wait: 10s
  # It must also continue without the API, and when the agents reconnect.
  - kill: {name: api-outage, target: apiserver-all, for: $(params.apiDown)}
  - wait: {until: {ended: api-outage}, timeout: 1h}
  - wait: healthy
  - wait: 10s
  # A reboot takes the node's links, routes and rules, which the add-on must restore.
  - kill: {name: reboot, target: node-any, for: 5s}
  - wait: {until: {ended: reboot}}
  expect:
  - outage: {window: {fault: reboot}, grace: $(params.recovery)}
  - errors: {max: 0%}
  - recovery: {max: $(params.recovery)}
