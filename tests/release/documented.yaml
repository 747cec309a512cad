# What the manuals of releases have shown. tests/test_documented.py checks it.
python:
  k8slite.client: Api ApiError Client ClientConfig ClientError EventRecorder Host Informer KIND Kind LeaderElectionConfig LeaderState Obj ObjList OsHost REQUEST_ERRORS
    SharedInformers UnknownOutcome Unreachable Watch WorkQueue connect open_client open_event_recorder open_informer open_informers read_kubeconfig run_leader_elected
    run_workers
  k8slite.client.Api: create delete get list patch update watch
  k8slite.client.ApiError: code message reason
  k8slite.client.Client: create delete get list metrics patch update watch
  k8slite.client.ClientConfig: endpoints tls token
  k8slite.client.EventRecorder: event run
  k8slite.client.Host: disk name net now rng
  k8slite.client.Informer: get kind list run select selecting version
  k8slite.client.Kind: group kind path resource version
  k8slite.client.LeaderElectionConfig: identity name namespace
  k8slite.client.LeaderState: holder observe
  k8slite.client.ObjList: items
  k8slite.client.OsHost: disk name net now rng
  k8slite.client.SharedInformers: errors of
  k8slite.client.WorkQueue: add done get observe
  k8slite.experiments: Abilities Answer ApplicationLoad BOOLEAN BadFile Bug Call Cause Check Checker Client DURATION Driver Exploration Failed FaultContext HistoryChecker
    Invalid Journal LoadClient LoadContext Measurement Nonsense NotSent Observation Op Operation Outcome PERCENT Result ScriptedFault SearchResult Subject TARGET
    TEXT Target Trait Verdict Violation Workload WorldError choice explore_operator integer judge number number_or_null option option_of proof read_journal run_scenario
    search_scenario
  k8slite.experiments.Abilities: pods store
  k8slite.experiments.Answer: error outcome reason value
  k8slite.experiments.ApplicationLoad: app checker checkers client concurrency driver environment kind name open operations rate timeout writes
  k8slite.experiments.Bug: evidence file journal outcomes
  k8slite.experiments.Call: end f key load outcome process result t value writes
  k8slite.experiments.Cause: LOST UNTESTED
  k8slite.experiments.Check: cause group name notes result text
  k8slite.experiments.Checker: always check conclude kind name result safety
  k8slite.experiments.Client: errors pod process
  k8slite.experiments.Driver: app call choose finish invoke leaders load new_value observe prepare rng saw together
  k8slite.experiments.Exploration: bugs check notes outcomes report verdict
  k8slite.experiments.Failed: certain
  k8slite.experiments.FaultContext: api inject observe run targets
  k8slite.experiments.HistoryChecker: always check check_calls conclude conclude_from kind name options result safety workload
  k8slite.experiments.Invalid: message path
  k8slite.experiments.Journal: duration end faults observations of ops phase run
  k8slite.experiments.LoadClient: app finish invoke observe prepare together
  k8slite.experiments.LoadContext: apps directory journal rng stack unique_name world
  k8slite.experiments.Measurement: ended label limit name value
  k8slite.experiments.Observation: data t
  k8slite.experiments.Op: end error expected key kind load outcome pod process reused revision t value
  k8slite.experiments.Operation: f key value
  k8slite.experiments.Outcome: cluster journal report verdict
  k8slite.experiments.ScriptedFault: act duration evidence example given kind label on_pods read targets traits unavailable
  k8slite.experiments.SearchResult: command coverage file leniencies name result verdict
  k8slite.experiments.Subject: words
  k8slite.experiments.Trait: FREEZES STOPS
  k8slite.experiments.Verdict: check command duration leniencies name reason result seed world
  k8slite.experiments.Violation: anomaly cause diagnoses faults logs pods requests t text
  k8slite.experiments.Workload: checkers concurrency kind name open rate timeout
  k8slite.kubelet.driver_api: CSI DEVICE_PLUGIN DEVICE_PLUGIN_REGISTER DEVICE_PLUGIN_VERSION DRA REGISTRATION mount_points
  k8slite.scheduler.framework: Action Bind BindFailed Change Decision EXTENSION_POINTS Factory Filter Handle InvalidArgs NodeInfo Permit Plugin PodInfo PostBind PostFilter
    PostFilterResult PreBind PreEnqueue PreFilter PreFilterResult PreScore QueueSort QueueingHint Rejection Reserve SCORE_MAX SKIP Score Services Snapshot Wait scale_to_max
    wakes_of
  k8slite.scheduler.framework.Bind: name
  k8slite.scheduler.framework.Change: new old resource
  k8slite.scheduler.framework.Decision: message node plugins
  k8slite.scheduler.framework.Filter: filter name
  k8slite.scheduler.framework.NodeInfo: allocatable claims labels name node pods requested taints unschedulable zone
  k8slite.scheduler.framework.Permit: name
  k8slite.scheduler.framework.Plugin: name
  k8slite.scheduler.framework.PodInfo: claims key labels namespace node owner pod requests shape uid
  k8slite.scheduler.framework.PostBind: name post_bind
  k8slite.scheduler.framework.PostFilter: name
  k8slite.scheduler.framework.PostFilterResult: message node
  k8slite.scheduler.framework.PreBind: name
  k8slite.scheduler.framework.PreEnqueue: name
  k8slite.scheduler.framework.PreFilter: name pre_filter
  k8slite.scheduler.framework.PreFilterResult: nodes state
  k8slite.scheduler.framework.PreScore: name pre_score
  k8slite.scheduler.framework.QueueSort: name
  k8slite.scheduler.framework.QueueingHint: resource
  k8slite.scheduler.framework.Rejection: reasons
  k8slite.scheduler.framework.Reserve: name unreserve
  k8slite.scheduler.framework.Score: name score
  k8slite.scheduler.framework.Services: api claims evict rng use volumes
  k8slite.scheduler.framework.Snapshot: count devices node nodes pod storage
  k8slite.stores: ANY Batch Change Changed Compacted FutureRevision Item NotApplied Page Store StoreBackend StoreSettings StoreSuite Unchanged UnknownOutcome Watch
    Write prefix_end
  k8slite.stores.Batch: changes revision
  k8slite.stores.Change: key revision value
  k8slite.stores.Compacted: code compact_revision text
  k8slite.stores.FutureRevision: code text
  k8slite.stores.Item: key revision value
  k8slite.stores.NotApplied: code text
  k8slite.stores.Page: items revision
  k8slite.stores.Store: commit compact current_revision get page watch
  k8slite.stores.StoreBackend: argument is_durable is_external is_shared open
  k8slite.stores.StoreSettings: argument connection directory host
  k8slite.stores.StoreSuite: backend seconds_max store_argument
  k8slite.stores.Unchanged: key revision
  k8slite.stores.UnknownOutcome: code text
  k8slite.stores.Watch: request_progress
  k8slite.stores.Write: expected key value
  k8slite.testing: ActiveFault ApiError Cluster ClusterConfig CommandError LightCluster Operator ProcessCluster SimCluster WaitFailed open_cluster open_light open_processes
    run_cluster
  k8slite.testing.ActiveFault: evidence injection
  k8slite.testing.ApiError: code message reason
  k8slite.testing.Cluster: advance aio apply close delete environment eventually get keep kubeconfig kubeconfig_for kubectl list load_image logs name patch port_forward
    request run_operator spec status wait_for wait_for_all
  k8slite.testing.ClusterConfig: client controllers kubelet like_up nodes zones
  k8slite.testing.LightCluster: advance aio api_fault api_requests apply close delete environment eventually get inject keep kill kubeconfig kubeconfig_for kubectl
    leader list load_image logs name now patch port_forward request resume run_operator spec status wait_for wait_for_all wait_healthy wait_leader
  k8slite.testing.Operator: close command kill kubeconfig log output pause requests restart resume returncode start stop user wait wait_for_output wait_for_webhooks
  k8slite.testing.ProcessCluster: advance aio api_fault api_requests apply bandwidth chaos_mesh close corrupt delay delete drop environment eventually fill get inject
    keep kill kubeconfig kubeconfig_for kubectl leader list load_image logs name partition patch pause port_forward power_loss remove_control_plane repair replace_control_plane
    request reset restart resume run_operator scale skew spec status stress trace wait_for wait_for_all wait_healthy wait_leader
  k8slite.testing.SimCluster: api_fault bandwidth chaos_mesh client corrupt crash delay drop eventually fill find host inject kill kill_leader leader now partition
    pause power_loss reset restart resume run skew start_again status stress trace wait_leader world
  netsim: AddressTaken DiskSettings Fault HostDown LinkSettings NetsimError Outcome Relay SimDisk SimHost UnknownHost UnsupportedTrio World carry_out core_only draw_plan
    open_relay open_world run
  netsim.Fault: at kind
  netsim.LinkSettings: bandwidth jitter latency loss
  netsim.Outcome: result
  netsim.Relay: connections delay drop partition
  netsim.SimDisk: append delete names read refused rename settings sync
  netsim.SimHost: alive disk name net now rng start
  netsim.World: crash delay drop explain find host partition pause process restart resume rng seed time trace window
  raftkv.client: Address AuthError AuthFailed Compacted DuplicateKey EmptyKey Event FROM_KEY FutureRevision InvalidRequest KeptLease KeyNotFound KeyValue KvClient
    KvError Leadership LeaseExists LeaseNotFound LeaseTtlTooLarge NoSpace Permission PermissionDenied RangeResult RequestTooLarge Tls TooManyOps TxnResult Unavailable
    UnknownOutcome Watch WatchBatch compare connect current_leader delete_op get_op load_tls open_candidacy open_client open_lease open_lock prefix_end put_op
  raftkv.client.Address: host port
  raftkv.client.AuthError: code text
  raftkv.client.AuthFailed: code text
  raftkv.client.Compacted: code compact_revision text
  raftkv.client.DuplicateKey: code text
  raftkv.client.EmptyKey: code text
  raftkv.client.Event: prev_kv type
  raftkv.client.FutureRevision: code text
  raftkv.client.InvalidRequest: code text
  raftkv.client.KeptLease: keep lost ttl
  raftkv.client.KeyNotFound: code text
  raftkv.client.KeyValue: key lease value version
  raftkv.client.KvClient: call compact current_revision delete endpoints get hash leases members pause read status txn watch write
  raftkv.client.KvError: code text
  raftkv.client.Leadership: key lease revision still_leading
  raftkv.client.LeaseExists: code text
  raftkv.client.LeaseNotFound: code text
  raftkv.client.LeaseTtlTooLarge: code text
  raftkv.client.NoSpace: code text
  raftkv.client.Permission: end key kind
  raftkv.client.PermissionDenied: code text
  raftkv.client.RangeResult: count revision
  raftkv.client.RequestTooLarge: code text
  raftkv.client.Tls: client server
  raftkv.client.TooManyOps: code text
  raftkv.client.TxnResult: results revision
  raftkv.client.Unavailable: code text
  raftkv.client.UnknownOutcome: code text
  raftkv.client.Watch: close open request_progress
  raftkv.client.WatchBatch: revision
commands:
  k8slite: --version
  k8slite up: --admission-control-config-file --api-only --apiserver-health-check --audit-policy-file --authentication-config --authentication-token-webhook-config-file
    --authorization-config --cert-sans --cni-bin-dir --cni-conf --config --control-plane-endpoint --control-plane-files --control-planes --controllers --detach --dir
    --disable-admission-plugins --disable-default-cni --disable-service-load-balancer --election-timeout --enable-admission-plugins --encryption-provider-config --etcd-cafile
    --etcd-certfile --etcd-compaction-interval --etcd-keyfile --etcd-prefix --fast --feature-gates --heartbeat-interval --host-loopback-ports --ip-families --ipvs-scheduler
    --isolated-nodes --load-image --metrics --name --no-restart --node-cidr --nodes --pod-cidr --port --proxy --publish --quota-backend-bytes --realistic --registry-mirrors
    --runtime --runtime-handlers --scheduler-config --service-cidr --service-node-port-range --skip-control-planes --static-pods --store --token-auth-file --upstream
    --upstream-dir --zones
  k8slite start: --attach --detach --name
  k8slite stop: --name
  k8slite down: --delete-etcd-data --delete-store-data --name
  k8slite scale: --control-planes --force --name --nodes --output --timeout -o
  k8slite remove: --name --output --timeout -o
  k8slite replace: --name --output --timeout -o
  k8slite restart: --name --output --timeout -o
  k8slite repair: --force-new-quorum --name --output --survivor --timeout -o
  k8slite status: --name --output --watch -o -w
  k8slite wait: --name --output --timeout -o
  k8slite list: --output -o
  k8slite kubeconfig: --name
  k8slite describe: --name --output --schema -o
  k8slite logs: --export --follow --name --output --tail -f -o
  k8slite node: ''
  k8slite node rules: --name
  k8slite node exec: --name
  k8slite store: ''
  k8slite store env: --member --name --output -o
  k8slite store exec: --member --name
  k8slite backup: --images --name --output --volumes -o
  k8slite restore: --detach --dir --in-place --name --node-cidr --pod-cidr --port --proxy --runtime --service-cidr
  k8slite trash: --name --output -o
  k8slite trash list: --name --output -o
  k8slite trash restore: --name --output --replace --to --volumes-only -o
  k8slite trash discard: --all --name
  k8slite chaos: ''
  k8slite chaos service: --allow-data-loss --body --connections --depends-on --disable-default-cni --dry-run --filename --fixes --grpc-method --header --isolated-nodes
    --jobs --keep-alive --load-image --method --name --namespace --nodes --only --optional --output --path --propagation-delay --protocol --rate --realistic --recursive
    --report --report-dir --save --setup --setup-command --setup-timeout --status --timeout --upstream --upstream-dir --verbose --via --zones -H -R -f -j -n -o -v
  k8slite chaos leader: --allow-data-loss --disable-default-cni --dry-run --filename --fixes --isolated-nodes --jobs --load-image --max-failover --max-overlap --max-work-gap
    --name --namespace --nodes --only --output --realistic --recursive --report --report-dir --save --setup --setup-command --setup-timeout --upstream --upstream-dir
    --verbose --work --work-log --zones -R -f -j -n -o -v
  k8slite chaos database: --allow-data-loss --client-env --container --database --disable-default-cni --dry-run --engine --failover --failover-timeout --filename
    --fixes --isolated-nodes --jobs --load-image --max-loss --max-outage --name --namespace --nodes --only --operator --output --password --pods --port --primary
    --realistic --recursive --report --report-dir --save --sentinel-group --service --setup --setup-command --setup-timeout --upstream --upstream-dir --user --verbose
    --zones -R -f -j -n -o -v
  k8slite chaos run: --dry-run --jobs --keep --keep-cluster --name --output --realistic --repeat --report --report-dir --rounds --runs --seed --seeds --set --shard
    --simulate --upstream --upstream-dir --vary -j -o
  k8slite chaos scenarios: --output -o
  k8slite chaos client: ''
  k8slite chaos schema: ''
  k8slite chaos search: --allow-data-loss --disable-default-cni --faults --for --isolated-nodes --jobs --keep-going --name --no-points --nodes --output --realistic
    --report --report-dir --seed --set --shard --shrink-for --simulate --skip-paths --skip-stages --spare-none --trials --until-covered --upstream --upstream-dir
    --zones -j -o
  k8slite chaos report: --output --plugin --report --report-dir -o
  k8slite chaos check: --delivery --isolation --lease --option --output --plugin --report --report-dir --workload -o
  k8slite chaos kill: --at --container --for --hold --name --no-wait --output -o
  k8slite chaos pause: --at --for --hold --name --output -o
  k8slite chaos restart: --for --hold --name --no-wait --output -o
  k8slite chaos power-loss: --at --for --hold --keep --keep-unsynced --name --output -o
  k8slite chaos partition: --allow-idle --direction --for --group --hold --name --no-allow-idle --output --shape -o
  k8slite chaos drop: --direction --for --hold --name --output --percent -o
  k8slite chaos delay: --by --direction --for --hold --jitter --name --output -o
  k8slite chaos bandwidth: --direction --for --hold --name --output --rate -o
  k8slite chaos reset: --direction --every --for --hold --name --output -o
  k8slite chaos fail-dns: --answer --dns-name --for --hold --name --output -o
  k8slite chaos stall-leases: --allow-idle --by --for --hold --name --no-allow-idle --output -o
  k8slite chaos slow-disk: --by --for --hold --name --output -o
  k8slite chaos hang-disk: --for --hold --name --output -o
  k8slite chaos fill: --for --hold --name --output -o
  k8slite chaos lose-disk: --for --hold --name --no-wait --output --volume -o
  k8slite chaos prepare-disks: --for --hold --name --output -o
  k8slite chaos corrupt: --bits --count --files --for --hold --name --output --truncate -o
  k8slite chaos io-error: --at --error --for --hold --name --output --then --times -o
  k8slite chaos trace: --for --hold --name --output --start -o
  k8slite chaos skew: --by --for --hold --name --output -o
  k8slite chaos stress: --container --cpu --for --hold --load --memory --name --output -o
  k8slite chaos chaos-mesh: --for --hold --manifest --name --output -o
  k8slite chaos api: --change --effective --fields --for --hold --lasts --name --no-effective --no-reset --nth --object --output --reset --resource --revision --status
    --subresource --times --verb --watches -o
  k8slite chaos list: --name --output -o
  k8slite chaos resume: --name --output -o
  k8slite chaos heal: --id --name --output -o
  k8slite chaos operator: --directory --ignore --jobs --may-exit --only --output --patience --report --report-dir --run --service-account --settle --setup --setup-files
    --workload --workload-files -j -o
  k8slite chaos matrix: --fault --long --output --seed --target --timings -o
  k8slite dashboard: --all-addresses --name --output --port --rate --scenario --service --set -o
  k8slite cloud: ''
  k8slite cloud list: --name --output -o
  k8slite cloud delete: --name
  k8slite cloud restore: --name
  k8slite image: ''
  k8slite image load: --as --name
  k8slite image pull: --name --password-stdin --username
  k8slite image prune: --dry-run --keep --keep-size --output --unused-for -o
  k8slite image build-rootfs: --archive --cmd --entrypoint --env --include --name --package --program --user --workdir
  k8slite image build-python: --all-packages --archive --cmd --entrypoint --env --include --module --name --package --program --python --user --workdir -m
  k8slite image list: --name --output -o
  k8slite image rm: --name
  k8slite proxy: ''
  k8slite proxy cleanup: --here --name
  k8slite kind: --force
  k8slite envtest: --force
  k8slite doctor: --dir --full --output -o
  k8slite demo: --control-planes --default-timings --nodes --proxy --report --report-dir --runtime
  k8slite version: --output -o
  k8slite bench: ''
  k8slite bench quorum: --client-site --clients --compare --connections --dir --election-timeout --endpoints --extra-time --failures --hosts --kill-leader --latency
    --leader --learners --no-fsync --output --password --protocol --rate --rates --reads --remote-dir --remote-etcd --remote-raftkv --repeat --report --report-file
    --request-mix --round-trips --rounds --runs --seconds --sites --sizes --slow-disk --svg --target --tls-ca --tls-cert --tls-key --user --value-bytes --watchers
    --workload -o
  k8slite bench gets: --clients --compare --connections --dir --everywhere --keys --members --output --protocol --repeat --rounds --runs --seconds --value-bytes -o
  k8slite bench watch: --at-leader --connections --dir --members --output --rate --receivers --seconds --value-bytes --watchers -o
  k8slite bench start: --dir --idle --keys --members --output --repeat --rounds --runs --value-bytes -o
  k8slite bench catchup: --clients --dir --in-flight --members --output --rate --repeat --rounds --runs --seconds --value-bytes --writes -o
  k8slite bench failover: --check --compare --dir --election-timeout --faults --kills --latency --members --output --seed --simulate --sizes --svg --trials -o
  k8slite bench etcd-api: --dir --output --repeat --rounds --runs --seconds --sustained -o
  k8slite bench large: --alone --dir --keys --output --value-bytes -o
  k8slite bench promises: --dir --kills --only --output --repeat --rounds --runs --seconds -o
  k8slite bench startup: --compare --control-planes --fast --idle --measure --nodes --output --repeat --rounds --runs --runtime --upstream-dir -o
  k8slite bench churn: --control-planes --nodes --output --revisions --wait -o
  k8slite bench fixture: --nodes --output --repeat --rounds --runs --test-seconds -o
  k8slite bench load: --load --output --rate --seconds -o
  k8slite bench judging: --file --histories --operations --output --transactions -o
  k8slite bench api: --compare --etcd-members --members --only --output --repeat --rounds --runs --seconds --store --watchers --write-rate --writers -o
  k8slite bench kills: --kills --output --rate -o
  k8slite bench scheduler: --compare --connections --decisions-only --members --nodes --output --pods --repeat --rounds --runs --shape --store -o
  k8slite bench controllers: --large --nodes --output --pods -o
  k8slite bench nodes: --connections --growth --nodes --output --pods --store -o
  k8slite bench proxy: --changes --connect --endpoints --modes --output --services -o
  k8slite bench pods: --compare --idle-seconds --megabytes --only --output --pods --protocols --repeats --rounds --runs --samples -o
  k8slite bench realism: --only --output --parallel --planes --report --report-dir --upstream-dir -o
  k8slite completion: ''
  raftkv: --version
  raftkv serve: --advertise --advertise-client-urls --allow-plaintext-peers --auth-token --auth-token-ttl --auto-compaction-mode --auto-compaction-retention --bcrypt-cost
    --campaign --cert-file --client-cert-auth --client-listen --cluster --config-file --data-dir --election-ticks --election-timeout --enable-grpc-gateway --etcd-advertise
    --etcd-listen --experimental-watch-progress-notify-interval --heartbeat-interval --initial-advertise-peer-urls --initial-cluster --initial-cluster-state --initial-cluster-token
    --join --key-file --listen-client-urls --listen-metrics-urls --listen-peer-urls --log-level --logger --max-learners --name --password --peer-advertise --peer-cert-file
    --peer-client-cert-auth --peer-key-file --peer-listen --peer-tls-ca --peer-tls-cert --peer-tls-key --peer-trusted-ca-file --peers --priority --quota --quota-backend-bytes
    --slow-sync --snapshot-count --snapshot-entries --tick --tls-ca --tls-cert --tls-key --trusted-ca-file --unsafe-no-fsync --user --verbose --watch-progress-notify-interval
  raftkv plan: --client-sites --dir --election-timeout --failovers --leader --learners --measure --member-availability --output --report --report-file --round-trips
    --site-availability --sites --sizes --slow-disk --sync --witness -o
  raftkv bench: ''
  raftkv bench quorum: --client-site --clients --compare --connections --dir --election-timeout --endpoints --extra-time --failures --hosts --kill-leader --latency
    --leader --learners --no-fsync --output --password --protocol --rate --rates --reads --remote-dir --remote-etcd --remote-raftkv --repeat --report --report-file
    --request-mix --round-trips --rounds --runs --seconds --sites --sizes --slow-disk --svg --target --tls-ca --tls-cert --tls-key --user --value-bytes --watchers
    --workload -o
  raftkv bench gets: --clients --compare --connections --dir --everywhere --keys --members --output --protocol --repeat --rounds --runs --seconds --value-bytes -o
  raftkv bench watch: --at-leader --connections --dir --members --output --rate --receivers --seconds --value-bytes --watchers -o
  raftkv bench start: --dir --idle --keys --members --output --repeat --rounds --runs --value-bytes -o
  raftkv bench catchup: --clients --dir --in-flight --members --output --rate --repeat --rounds --runs --seconds --value-bytes --writes -o
  raftkv bench failover: --check --compare --dir --election-timeout --faults --kills --latency --members --output --seed --simulate --sizes --svg --trials -o
  raftkv bench etcd-api: --dir --output --repeat --rounds --runs --seconds --sustained -o
  raftkv bench large: --alone --dir --keys --output --value-bytes -o
  raftkv bench promises: --dir --kills --only --output --repeat --rounds --runs --seconds -o
  raftkv get: --count --end --endpoints --from-key --keys-only --limit --no-newline --output --password --prefix --revision --serializable --timeout --tls-ca --tls-cert
    --tls-key --user -o
  raftkv put: --endpoints --lease --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv del: --end --endpoints --from-key --output --password --prefix --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv watch: --end --endpoints --from-key --output --password --prefix --prev --revision --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv compact: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv lease: ''
  raftkv lease grant: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv lease list: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv lease revoke: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv lease keep-alive: --endpoints --once --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv lease ttl: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv txn: --else --endpoints --if --output --password --then --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv lock: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --ttl --user -o
  raftkv elect: --endpoints --observe --output --password --timeout --tls-ca --tls-cert --tls-key --ttl --user -o
  raftkv status: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv member: ''
  raftkv member list: --endpoints --output --password --serializable --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv member add: --endpoints --learner --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv member update: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv member remove: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv member promote: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv member move-leader: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv auth: ''
  raftkv auth enable: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv auth disable: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv auth status: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv user: ''
  raftkv user add: --endpoints --new-user-password --no-password --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv user passwd: --endpoints --new-user-password --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv user delete: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv user list: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv user get: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv user grant-role: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv user revoke-role: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv role: ''
  raftkv role add: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv role delete: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv role list: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv role get: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv role grant-permission: --end --endpoints --from-key --output --password --prefix --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv role revoke-permission: --end --endpoints --from-key --output --password --prefix --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv hash: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv snapshot: ''
  raftkv snapshot save: --endpoints --output --password --timeout --tls-ca --tls-cert --tls-key --user -o
  raftkv snapshot status: --output -o
  raftkv snapshot restore: --bump-revision --cluster --data-dir --initial-advertise-peer-urls --initial-cluster --initial-cluster-token --initial-memory-map-size
    --mark-compacted --name --peers --skip-hash-check --wal-dir
  raftkv snapshot export: ''
  raftkv wal: ''
  raftkv wal verify: --data-dir
  raftkv recover: --bump-revision --force-new-quorum --output -o
  raftkv completion: ''
outputs:
- run: k8slite
  exit: 2
- run: k8slite up --nodes many
  exit: 2
- run: k8slite status --name missing
  exit: 1
- run: k8slite version -o json
  exit: 0
  fields: .k8slite .kubernetes .python
- run: k8slite image prune --dry-run -o json
  exit: 0
  fields: .directory .kept
- run: k8slite chaos scenarios -o json
  exit: 0
  fields: '[].description [].name'
- run: k8slite chaos run missing.yaml
  exit: 2
- run: k8slite chaos run pause.yaml --simulate --report out -o json
  exit: 0
  fields: .checks[].cause .checks[].group .checks[].measurements[].atLeast .checks[].measurements[].ended .checks[].measurements[].holds .checks[].measurements[].limit
    .checks[].measurements[].name .checks[].measurements[].text .checks[].measurements[].value .checks[].name .checks[].result .checks[].text .checks[].violation
    .cluster .command .duration .exitCode .failovers .k8slite .leniencies .name .reason .report .result .seed .world
- run: k8slite chaos run pause.yaml --simulate --set limit=1s -o json
  exit: 1
  fields: .checks[].cause .checks[].group .checks[].measurements[].atLeast .checks[].measurements[].ended .checks[].measurements[].holds .checks[].measurements[].limit
    .checks[].measurements[].name .checks[].measurements[].text .checks[].measurements[].value .checks[].name .checks[].result .checks[].text .checks[].violation.anomaly
    .checks[].violation.diagnoses .checks[].violation.faults .checks[].violation.logs[].level .checks[].violation.logs[].source .checks[].violation.logs[].t .checks[].violation.logs[].text
    .checks[].violation.repeat .checks[].violation.t .checks[].violation.text .cluster .command .duration .exitCode .failovers .k8slite .leniencies .name .reason
    .report .result .seed .world
- run: k8slite chaos run pause.yaml --simulate --vary limit=1s,30s -o json
  exit: 1
  fields: .command .configurations[].parameters.limit .configurations[].result .configurations[].runs[].command .configurations[].runs[].leniencies .configurations[].runs[].reason
    .configurations[].runs[].report .configurations[].runs[].result .configurations[].runs[].seed .exitCode .k8slite .name .reason .report .result
- run: k8slite chaos report out/journal.jsonl -o json
  exit: 0
  fields: .checks[].cause .checks[].group .checks[].measurements[].atLeast .checks[].measurements[].ended .checks[].measurements[].holds .checks[].measurements[].limit
    .checks[].measurements[].name .checks[].measurements[].text .checks[].measurements[].value .checks[].name .checks[].result .checks[].text .checks[].violation
    .command .duration .exitCode .failovers .k8slite .leniencies .name .reason .report .result .seed .world
- run: k8slite chaos check lost.jsonl --workload set -o json
  exit: 1
  fields: .checks[].cause .checks[].group .checks[].measurements[].atLeast .checks[].measurements[].ended .checks[].measurements[].holds .checks[].measurements[].limit
    .checks[].measurements[].name .checks[].measurements[].text .checks[].measurements[].value .checks[].name .checks[].result .checks[].text .checks[].violation.anomaly
    .checks[].violation.diagnoses .checks[].violation.faults .checks[].violation.logs .checks[].violation.repeat .checks[].violation.t .checks[].violation.text .command
    .duration .exitCode .failovers .k8slite .leniencies .name .reason .report .result .seed .world
- run: k8slite up --detach --control-planes 1 --nodes 1 --runtime fake
  exit: 0
- run: k8slite wait -o json
  exit: 0
  fields: .health .members_may_fail .members_to_repair .name .reasons
- run: k8slite status -o json
  exit: 0
  fields: .components .dir .faults .health .members_may_fail .members_to_repair .name .own.supervisor.memory .own.supervisor.pid .place.bridge .place.pods .place.port
    .place.services .reasons .running .spec.audit_policy_file .spec.control_planes .spec.controllers .spec.disable_default_cni .spec.fast .spec.isolated_nodes .spec.load_image
    .spec.metrics .spec.name .spec.nodes .spec.port .spec.proxy .spec.publish .spec.realistic .spec.runtime .spec.store .spec.store_argument .spec.upstream .spec.zones
- run: k8slite list -o json
  exit: 0
  fields: '[].audit_policy_file [].control_planes [].controllers [].dir [].disable_default_cni [].fast [].isolated_nodes [].load_image [].metrics [].name [].nodes
    [].port [].proxy [].publish [].realistic [].runtime [].state [].store [].store_argument [].upstream [].zones'
- run: k8slite describe -o json
  exit: 0
  fields: .apiVersion .kind .metadata.name .spec.controlPlanes .spec.nodes .spec.proxy .spec.runtime
- run: k8slite scale --nodes 2 -o json
  exit: 0
  fields: .control_planes .evicted .name .nodes .seconds .steps[].seconds .steps[].step .warnings
- run: k8slite cloud list -o json
  exit: 0
  fields: .deleted .machines
- run: k8slite logs --export logs -o json
  exit: 0
  fields: .dir .files .missing
- run: k8slite backup backup.tar -o json
  exit: 0
  fields: .bytes .file .images .name .objects .revision .volumes
- run: k8slite chaos pause scheduler-1 -o json
  exit: 0
  fields: .injection.active .injection.choices .injection.components .injection.ended .injection.evidence.text .injection.fault.pause.target .injection.id .injection.notes
    .injection.seconds .injection.targets .notes .seconds
- run: k8slite chaos list -o json
  exit: 0
- run: k8slite chaos heal -o json
  exit: 0
- run: k8slite stop
  exit: 0
- run: k8slite status
  exit: 3
- run: k8slite down
  exit: 0
- run: raftkv
  exit: 2
- run: raftkv plan --sites london,frankfurt,washington --sizes 3 -o json
  exit: 0
  fields: .raftkv .recommended .version
- run: raftkv put a 1 -o json
  exit: 0
  fields: .revision
- run: raftkv get a -o json
  exit: 0
  fields: .count .more .revision
- run: raftkv get missing
  exit: 1
- run: raftkv txn --then 'get a' -o json
  exit: 0
  fields: .results[].count .revision .succeeded
- run: raftkv lease grant 600 -o json
  exit: 0
  fields: .id .ttl
- run: raftkv lease list -o json
  exit: 0
- run: raftkv status -o json
  exit: 0
  fields: .MEMBER.cluster .MEMBER.commands .MEMBER.compact_revision .MEMBER.entries .MEMBER.id .MEMBER.leader .MEMBER.learners .MEMBER.leases .MEMBER.members .MEMBER.memory
    .MEMBER.name .MEMBER.pending .MEMBER.priority .MEMBER.quota .MEMBER.release .MEMBER.revision .MEMBER.role .MEMBER.term .MEMBER.version .MEMBER.watches
- run: raftkv member list -o json
  exit: 0
  fields: '[].id [].leader [].learner [].name'
- run: raftkv hash -o json
  exit: 0
  fields: .MEMBER.compact_revision .MEMBER.hash .MEMBER.revision
- run: raftkv snapshot save store.db -o json
  exit: 0
  fields: .file .keys .revision
- run: raftkv snapshot status store.db -o json
  exit: 0
  fields: .bytes .compact_revision .hash .keys .leases .members .revision .users
- run: raftkv del a -o json
  exit: 0
  fields: .deleted
- run: raftkv compact 2 -o json
  exit: 0
  fields: .revision
