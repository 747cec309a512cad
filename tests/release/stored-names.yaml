cluster.json place: bridge dual_stack first_port pods port relayed service_slot services slot subnet user_namespace
cluster.json spec: admission_control_config_file api_only apiserver_health_check audit_policy_file authentication_config authentication_token_webhook_config_file
  authorization_config cert_sans cni_bin_dir cni_conf control_plane_endpoint control_plane_files control_planes controllers disable_admission_plugins disable_default_cni
  disable_service_load_balancer election_timeout enable_admission_plugins encryption_provider_config etcd_cafile etcd_certfile etcd_compaction_interval etcd_keyfile
  etcd_prefix etcd_servers fast feature_gates heartbeat_interval host_loopback_ports ip_families ipvs_scheduler isolated_nodes load_image metrics name node_cidr node_settings
  nodes plane_settings pod_cidr port proxy publish quota_backend_bytes realistic registry_mirrors runtime runtime_endpoint runtime_handlers scheduler_config service_cidr
  service_node_port_range skip_control_planes static_pods store store_argument store_package token_auth_file upstream upstream_dir user_namespace vacant zones
expectation: address command errors failover http latency leaderSurvives lostWrites mixedVersions object outage recovery restarts twoLeaders workGap writeGap
expectation.address: at maxGap maxOverlap name path window
expectation.address.window: fault from to
expectation.command: contains every exitCode name once run sometimes timeout window within
expectation.command.window: fault from to
expectation.errors: load max name window
expectation.errors.window: fault from to
expectation.failover: max name of window
expectation.failover.window: fault from to
expectation.http: contains every name once path service sometimes status timeout url window within
expectation.http.window: fault from to
expectation.latency: load max name p50 p90 p95 p99 p999 window
expectation.latency.window: fault from to
expectation.leaderSurvives: faults maxLatency name of required
expectation.lostWrites: max min name
expectation.mixedVersions: name
expectation.object: absent atLeast atMost condition count equals every jsonPath name namespace once ref selector sometimes timeout window within
expectation.object.window: fault from to
expectation.outage: grace load name window
expectation.outage.window: fault from to
expectation.recovery: load max name window
expectation.recovery.window: fault from to
expectation.restarts: max name of window
expectation.restarts.window: fault from to
expectation.twoLeaders: max name of window
expectation.twoLeaders.window: fault from to
expectation.workGap: max name of window
expectation.workGap.window: fault from to
expectation.writeGap: load max name window
expectation.writeGap.window: fault from to
journal addressHolders: cached holders ip leaks_arp reachable rivals t
journal addressProbe: alternatives at error ip seconds t
journal apiClients: pods t
journal apiOutage: end is_ongoing t
journal appState: app earliest leaders pods settled t unknown
journal call: completed end f invoked key load outcome process result t value writes
journal callsTraced: end id name points reached recent t unseen
journal checkpoint: action at_rest expected ignore since t text
journal checksum: applied digest member revision t
journal clientStarted: load pod process t
journal clusterSettings: election_timeout protections t timeouts
journal commandTimedOut: drains t
journal containerExit: code container logged pod reason t
journal containerKilled: container pod t
journal containerRestarted: code container pod reason t
journal containerStopping: code container grace pod stage t text
journal databaseObject: api_version fields is_resource kind load name namespace t
journal directClient: load process t
journal drainBlocked: budget has_allowance healthy jobs overlaps pod required t text unready
journal emptyDirLost: id pod t volumes
journal end: detail reason t
journal endedEarly: t
journal endpointClient: anew endpoint load process t
journal endpointFailed: endpoint error load t
journal eventCount: pod reason t times
journal faultArmed: id t text
journal faultEnded: id in_force t
journal faultEvidence: effective id peers pods sides t text
journal faultReleased: hosts id is_last t
journal faultStarted: command id kind links name step t targets text
journal faultTraits: id names t
journal finding: check details repeat result subject t text timeline
journal firstCommit: entry member t term
journal health: cause problems t
journal historyDoubted: cause load reason t voids
journal inFlight: connections pod t
journal indirectClients: host load t
journal injectorFailed: id t text
journal jobRunning: job t
journal lastError: error load pod routine t
journal lastRenewal: lease period renewed t
journal leaderService: app by_label pods selects_none service t
journal leaseExpiry: expired lease silence t
journal leaseHeld: component early holder lease revision silence t transitions
journal leaseRead: end lease pod t
journal leaseSought: candidate lease reason t
journal leaseUpdated: duration end holder lease pod revision stamp t
journal leaseWrite: holder lease revision t transitions
journal listing: end initial items load revision t
journal loadEnded: load t
journal loadStarted: app checker kind load options rate t
journal logGap: end lines source t
journal logLine: level source t text
journal member: applied commit member role t term voter
journal memberRead: error extra load missing pod ready t total unchanged waited
journal memberRolledBack: load missing pod t values
journal memberSettings: engine load persistent pod settings t unmounted
journal membershipProposed: change id member t
journal momentEnded: id member t
journal momentHeld: id member t text
journal neverServed: end t
journal note: t text
journal objectChanged: after event object resource revision t workload
journal objectSettings: api_version kind name owner spec t
journal observation: data t topic
journal op: end error expected held key kind load outcome process rejected revision sent t value
journal operatorProcess: allowed code event replica t
journal operatorRequest: arrived request t
journal phase: name t
journal podEvent: pod reason t text warning
journal podProcess: event pod t
journal podSettings: claims owner owner_name pod probes programs servers shells spread stateless t
journal podStopped: code pod t
journal podTerminating: budgets evicted forced idle_budgets pod pre_stop t
journal podWrite: end name pod resource status t verb
journal probe: began blind expectation ok seen t
journal processorTime: end group longest ran t waited
journal programSeen: component program t version
journal quorumForced: last_revision last_term new_revision survivor t
journal readiness: kind name place reason state t
journal replicated: everywhere load t values
journal replicationLag: load outlasted pod seconds t
journal roleChanged: leader member reason role t term
journal rolloutSharedNode: claim node t
journal run: about always checkers command expect name scenario seed started t version world
journal servedBy: load pod process t
journal serverStopped: container ended killed launchers missed pod server signalled t traced
journal servesWebhooks: app t
journal serviceEndpoints: pods ready service t unprobed
journal signalsTraced: container killed launchers server signalled t
journal step: cause end error kind t text
journal stepStarted: background t text
journal taskAdapted: id t text
journal taskFailed: error id t
journal taskWorked: end id t
journal unattributedWrite: account end resource t verb
journal unreadyEndpoint: pod service t
journal unschedulable: pod siblings t text
journal unsent: cause end error load t
journal volumeMoved: claim destination source t
journal volumeShared: claim nodes t
journal watchEvent: key load revision t value watcher
journal watchStarted: load revision t watcher
journal workItem: app created has_dependents name resource t
journal workLogged: app pod t
journal workWatched: app busy duration lease t
journal workloadState: cause name problem state t
journal writeEndpoint: host load monitor_host name t
ledger ClockOffset: in_first_container seconds
ledger Corruption: bits count cut_bytes pattern
ledger Deleted: grace_seconds
ledger DiskLoss: volumes
ledger DiskPreparation: ''
ledger DiskState: delay full hangs
ledger DnsFailure: answer names
ledger FailingCalls: at calls delay errno expression is_short methods seed share then times
ledger Killed: keep power
ledger KilledOnce: ''
ledger Paused: ''
ledger PodFault: addresses containers effect hosts incoming of_nodes outgoing peers pods
ledger Pressure: containers load memory_bytes memory_share oom_score_adj workers
ledger Resets: every
ledger Shaping: buckets corruption delay delay_correlation jitter loss queue_bytes reordering reordering_gap
ledger ShutDown: ''
ledger StoppedAtPoint: at killed
ledger Traced: at
load: api append command http lock queue register set store
load.api: concurrency keys name rate reads timeout
load.append: app client concurrency isolation keys name rate settleTimeout timeout
load.append.client: command env image reconnects run use
load.command: concurrency name rate run timeout
load.http: address body concurrency connections dependsOn grpcMethod headers keepAlive method name path protocol rate service status timeout via
load.lock: app client concurrency lease name rate timeout
load.lock.client: command env image reconnects run use
load.queue: app client concurrency delivery name rate settleTimeout timeout
load.queue.client: command env image reconnects run use
load.register: app client concurrency name rate timeout
load.register.client: command env image reconnects run use
load.set: app cleanUp client concurrency direct endpoints failover maxLoss maxOutage name operator rate resource settleTimeout timeout
load.set.client: command env image reconnects run use
load.set.endpoints: host port sentinelGroup
load.store: concurrency keys name rate reads timeout
modules that installed scripts run: k8slite.cli.kind.program k8slite.cli.main k8slite.testing.envtest.apiserver k8slite.testing.envtest.etcd k8slite.testing.plugin
  raftkv.cli
scenario: apiVersion kind metadata spec
scenario.metadata: annotations labels name
scenario.spec: apps backgroundLoad cluster description expect extends load minControlPlanes parameters plugins recoveryTimeout seed setup setupTimeout steps
scenario.spec.apps: leader maintenance name pods
scenario.spec.apps.leader: busy container contains database env every exec http label lease logs
scenario.spec.apps.maintenance: container exec name run timeout
scenario.spec.cluster: admissionControlConfigFile apiOnly apiserverHealthCheck auditPolicyFile authenticationConfig authenticationTokenWebhookConfigFile authorizationConfig
  certSans cniBinDir cniConf controlPlaneEndpoint controlPlaneFiles controlPlanes controllers dir disableAdmissionPlugins disableDefaultCNI disableServiceLoadBalancer
  electionTimeout enableAdmissionPlugins encryptionProviderConfig etcdCafile etcdCertfile etcdCompactionInterval etcdKeyfile etcdPrefix fast featureGates heartbeatInterval
  hostLoopbackPorts ipFamilies ipvsScheduler isolatedNodes loadImage metrics nodeCidr nodes podCidr port proxy publish quotaBackendBytes realistic registryMirrors
  runtime runtimeHandlers schedulerConfig serviceCidr serviceNodePortRange skipControlPlanes staticPods store tokenAuthFile upstream upstreamDir zones
scenario.spec.cluster.nodes: capacity evictionHard labels mounts name publish taints zone
scenario.spec.cluster.nodes.mounts: create hostPath nodePath readOnly
scenario.spec.parameters: choices default
scenario.spec.setup: apply file namespace run skip wait
scenario.spec.setup.apply: file namespace skip
scenario.spec.setup.run: background command timeout
scenario.spec.setup.wait: orStop required timeout until
scenario.spec.setup.wait.until: command http object
scenario.spec.setup.wait.until.command: contains every exitCode name once run sometimes timeout window within
scenario.spec.setup.wait.until.command.window: fault from to
scenario.spec.setup.wait.until.http: contains every name once path service sometimes status timeout url window within
scenario.spec.setup.wait.until.http.window: fault from to
scenario.spec.setup.wait.until.object: absent atLeast atMost condition count equals every jsonPath name namespace once ref selector sometimes timeout window within
scenario.spec.setup.wait.until.object.window: fault from to
step: api apply bandwidth chaos-mesh chaosMesh clock-skew clockSkew corrupt delay delete dns drop fail-dns failDns fill fill-disk fillDisk full-disk fullDisk hang-disk
  hangDisk heal io-error ioError kill lose-disk loseDisk loss maintenance parallel partition pause power-loss powerLoss prepare-disks prepareDisks random repeat reset
  restart run sequence skew slow-disk slowDisk stall-leases stallLeases stress trace wait
step.api: change effective fault fields for identity lasts name nth object reset resource revision status subresource times verb watches
step.apply: file namespace skip
step.bandwidth: direction for name peers pods rate target
step.bandwidth.peers: pods
step.bandwidth.peers.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.bandwidth.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.bandwidth.target: pods
step.bandwidth.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.chaos-mesh: apiVersion file for kind manifest metadata name namespace skip spec status
step.chaos-mesh.manifest: apiVersion kind metadata spec status
step.chaos-mesh.manifest.spec: action attr bandwidth clockIds containerNames corrupt delay device direction duplicate duration errno externalTargets gracePeriod loss
  methods mistake mode path patterns percent rate remoteCluster scheduler selector stressngStressors stressors target targetDevice timeOffset value volumePath
step.chaos-mesh.manifest.spec.bandwidth: buffer limit minburst peakrate rate
step.chaos-mesh.manifest.spec.corrupt: correlation corrupt
step.chaos-mesh.manifest.spec.delay: correlation jitter latency reorder
step.chaos-mesh.manifest.spec.delay.reorder: correlation gap reorder
step.chaos-mesh.manifest.spec.duplicate: correlation duplicate
step.chaos-mesh.manifest.spec.loss: correlation loss
step.chaos-mesh.manifest.spec.rate: rate
step.chaos-mesh.manifest.spec.selector: annotationSelectors expressionSelectors fieldSelectors labelSelectors namespaces nodeSelectors nodes podPhaseSelectors pods
step.chaos-mesh.manifest.spec.selector.expressionSelectors: key operator values
step.chaos-mesh.manifest.spec.stressors: cpu memory
step.chaos-mesh.manifest.spec.stressors.cpu: load options workers
step.chaos-mesh.manifest.spec.stressors.memory: oomScoreAdj options size workers
step.chaos-mesh.manifest.spec.target: mode selector value
step.chaos-mesh.manifest.spec.target.selector: annotationSelectors expressionSelectors fieldSelectors labelSelectors namespaces nodeSelectors nodes podPhaseSelectors
  pods
step.chaos-mesh.manifest.spec.target.selector.expressionSelectors: key operator values
step.chaos-mesh.spec: action attr bandwidth clockIds containerNames corrupt delay device direction duplicate duration errno externalTargets gracePeriod loss methods
  mistake mode path patterns percent rate remoteCluster scheduler selector stressngStressors stressors target targetDevice timeOffset value volumePath
step.chaos-mesh.spec.bandwidth: buffer limit minburst peakrate rate
step.chaos-mesh.spec.corrupt: correlation corrupt
step.chaos-mesh.spec.delay: correlation jitter latency reorder
step.chaos-mesh.spec.delay.reorder: correlation gap reorder
step.chaos-mesh.spec.duplicate: correlation duplicate
step.chaos-mesh.spec.loss: correlation loss
step.chaos-mesh.spec.rate: rate
step.chaos-mesh.spec.selector: annotationSelectors expressionSelectors fieldSelectors labelSelectors namespaces nodeSelectors nodes podPhaseSelectors pods
step.chaos-mesh.spec.selector.expressionSelectors: key operator values
step.chaos-mesh.spec.stressors: cpu memory
step.chaos-mesh.spec.stressors.cpu: load options workers
step.chaos-mesh.spec.stressors.memory: oomScoreAdj options size workers
step.chaos-mesh.spec.target: mode selector value
step.chaos-mesh.spec.target.selector: annotationSelectors expressionSelectors fieldSelectors labelSelectors namespaces nodeSelectors nodes podPhaseSelectors pods
step.chaos-mesh.spec.target.selector.expressionSelectors: key operator values
step.chaosMesh: apiVersion file for kind manifest metadata name namespace skip spec status
step.chaosMesh.manifest: apiVersion kind metadata spec status
step.chaosMesh.manifest.spec: action attr bandwidth clockIds containerNames corrupt delay device direction duplicate duration errno externalTargets gracePeriod loss
  methods mistake mode path patterns percent rate remoteCluster scheduler selector stressngStressors stressors target targetDevice timeOffset value volumePath
step.chaosMesh.manifest.spec.bandwidth: buffer limit minburst peakrate rate
step.chaosMesh.manifest.spec.corrupt: correlation corrupt
step.chaosMesh.manifest.spec.delay: correlation jitter latency reorder
step.chaosMesh.manifest.spec.delay.reorder: correlation gap reorder
step.chaosMesh.manifest.spec.duplicate: correlation duplicate
step.chaosMesh.manifest.spec.loss: correlation loss
step.chaosMesh.manifest.spec.rate: rate
step.chaosMesh.manifest.spec.selector: annotationSelectors expressionSelectors fieldSelectors labelSelectors namespaces nodeSelectors nodes podPhaseSelectors pods
step.chaosMesh.manifest.spec.selector.expressionSelectors: key operator values
step.chaosMesh.manifest.spec.stressors: cpu memory
step.chaosMesh.manifest.spec.stressors.cpu: load options workers
step.chaosMesh.manifest.spec.stressors.memory: oomScoreAdj options size workers
step.chaosMesh.manifest.spec.target: mode selector value
step.chaosMesh.manifest.spec.target.selector: annotationSelectors expressionSelectors fieldSelectors labelSelectors namespaces nodeSelectors nodes podPhaseSelectors
  pods
step.chaosMesh.manifest.spec.target.selector.expressionSelectors: key operator values
step.chaosMesh.spec: action attr bandwidth clockIds containerNames corrupt delay device direction duplicate duration errno externalTargets gracePeriod loss methods
  mistake mode path patterns percent rate remoteCluster scheduler selector stressngStressors stressors target targetDevice timeOffset value volumePath
step.chaosMesh.spec.bandwidth: buffer limit minburst peakrate rate
step.chaosMesh.spec.corrupt: correlation corrupt
step.chaosMesh.spec.delay: correlation jitter latency reorder
step.chaosMesh.spec.delay.reorder: correlation gap reorder
step.chaosMesh.spec.duplicate: correlation duplicate
step.chaosMesh.spec.loss: correlation loss
step.chaosMesh.spec.rate: rate
step.chaosMesh.spec.selector: annotationSelectors expressionSelectors fieldSelectors labelSelectors namespaces nodeSelectors nodes podPhaseSelectors pods
step.chaosMesh.spec.selector.expressionSelectors: key operator values
step.chaosMesh.spec.stressors: cpu memory
step.chaosMesh.spec.stressors.cpu: load options workers
step.chaosMesh.spec.stressors.memory: oomScoreAdj options size workers
step.chaosMesh.spec.target: mode selector value
step.chaosMesh.spec.target.selector: annotationSelectors expressionSelectors fieldSelectors labelSelectors namespaces nodeSelectors nodes podPhaseSelectors pods
step.chaosMesh.spec.target.selector.expressionSelectors: key operator values
step.clock-skew: by for name pods target
step.clock-skew.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.clock-skew.target: pods
step.clock-skew.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.clockSkew: by for name pods target
step.clockSkew.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.clockSkew.target: pods
step.clockSkew.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.corrupt: bits count files for name pods target truncate
step.corrupt.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.corrupt.target: pods
step.corrupt.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.delay: by direction for jitter name peers pods target
step.delay.peers: pods
step.delay.peers.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.delay.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.delay.target: pods
step.delay.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.delete: file namespace skip
step.dns: answer for name names pods target
step.dns.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.dns.target: pods
step.dns.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.drop: direction for name peers percent pods target
step.drop.peers: pods
step.drop.peers.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.drop.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.drop.target: pods
step.drop.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fail-dns: answer for name names pods target
step.fail-dns.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fail-dns.target: pods
step.fail-dns.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.failDns: answer for name names pods target
step.failDns.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.failDns.target: pods
step.failDns.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fill: for name pods target
step.fill-disk: for name pods target
step.fill-disk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fill-disk.target: pods
step.fill-disk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fill.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fill.target: pods
step.fill.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fillDisk: for name pods target
step.fillDisk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fillDisk.target: pods
step.fillDisk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.full-disk: for name pods target
step.full-disk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.full-disk.target: pods
step.full-disk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fullDisk: for name pods target
step.fullDisk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.fullDisk.target: pods
step.fullDisk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.hang-disk: for name pods target
step.hang-disk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.hang-disk.target: pods
step.hang-disk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.hangDisk: for name pods target
step.hangDisk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.hangDisk.target: pods
step.hangDisk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.io-error: at error for name pods target then times
step.io-error.at: after before following hold moment nth path stall start to together
step.io-error.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.io-error.target: pods
step.io-error.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.ioError: at error for name pods target then times
step.ioError.at: after before following hold moment nth path stall start to together
step.ioError.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.ioError.target: pods
step.ioError.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.kill: at container for name pods target
step.kill.at: after before following hold moment nth path stall start to together
step.kill.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.kill.target: pods
step.kill.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.lose-disk: for name pods target volumes
step.lose-disk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.lose-disk.target: pods
step.lose-disk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.loseDisk: for name pods target volumes
step.loseDisk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.loseDisk.target: pods
step.loseDisk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.loss: direction for name peers percent pods target
step.loss.peers: pods
step.loss.peers.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.loss.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.loss.target: pods
step.loss.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.maintenance: allNodes allPods app appOnly background mustFinish mustOverlap name propagationDelay spare target task timeout wholeCluster
step.maintenance.spare: pods
step.maintenance.spare.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.maintenance.target: pods
step.maintenance.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.partition: allowIdle direction for groups name peers pods shape target
step.partition.groups: pods
step.partition.groups.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.partition.peers: pods
step.partition.peers.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.partition.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.partition.target: pods
step.partition.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.pause: at for name pods target
step.pause.at: after before following hold moment nth path stall start to together
step.pause.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.pause.target: pods
step.pause.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.power-loss: at for keep name pods target
step.power-loss.at: after before following hold moment nth path stall start to together
step.power-loss.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.power-loss.target: pods
step.power-loss.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.powerLoss: at for keep name pods target
step.powerLoss.at: after before following hold moment nth path stall start to together
step.powerLoss.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.powerLoss.target: pods
step.powerLoss.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.prepare-disks: for name pods target
step.prepare-disks.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.prepare-disks.target: pods
step.prepare-disks.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.prepareDisks: for name pods target
step.prepareDisks.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.prepareDisks.target: pods
step.prepareDisks.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.random: every for from times
step.repeat: for steps times
step.reset: direction every for name peers pods target
step.reset.peers: pods
step.reset.peers.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.reset.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.reset.target: pods
step.reset.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.restart: for name pods target
step.restart.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.restart.target: pods
step.restart.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.run: background command timeout
step.skew: by for name pods target
step.skew.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.skew.target: pods
step.skew.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.slow-disk: by for name pods target
step.slow-disk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.slow-disk.target: pods
step.slow-disk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.slowDisk: by for name pods target
step.slowDisk.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.slowDisk.target: pods
step.slowDisk.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.stall-leases: allowIdle by for name pods target
step.stall-leases.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.stall-leases.target: pods
step.stall-leases.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.stallLeases: allowIdle by for name pods target
step.stallLeases.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.stallLeases.target: pods
step.stallLeases.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.stress: container cpu for load memory name pods target
step.stress.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.stress.target: pods
step.stress.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.trace: for name pods start target
step.trace.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.trace.target: pods
step.trace.target.pods: annotations count fields follow holder labels maxPercent names namespaces nodeLabels nodes percent phases
step.wait: orStop required timeout until
step.wait.until: command ended failover fenced followed http object rejoined serving working
step.wait.until.command: contains every exitCode name once run sometimes timeout window within
step.wait.until.command.window: fault from to
step.wait.until.http: contains every name once path service sometimes status timeout url window within
step.wait.until.http.window: fault from to
step.wait.until.object: absent atLeast atMost condition count equals every jsonPath name namespace once ref selector sometimes timeout window within
step.wait.until.object.window: fault from to
