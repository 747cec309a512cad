package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

const (
	requestsPerSecond = 300
	// lastKey is written after all other traffic. A log that contains it is complete.
	lastKey = "last"
)

var profiles = map[string]traffic.Traffic{
	"etcd":       traffic.EtcdPutDeleteLease,
	"kubernetes": traffic.Kubernetes,
}

func recordTraffic(log *zap.Logger, dir, profile string, endpoints []string) error {
	generator, known := profiles[profile]
	if !known {
		return fmt.Errorf("unknown profile %q", profile)
	}
	// With etcd's 200 ms, no request would outlast an election, and be retried by its member.
	traffic.RequestTimeout = time.Second
	ctx := context.Background()
	clients := client.NewSet(identity.NewIDProvider(), time.Now())
	if err := traffic.CheckEmptyDatabaseAtStart(ctx, log, endpoints, clients); err != nil {
		return err
	}

	// One watch per member follows all keys through all faults, up to the last revision.
	lastRevision := make(chan int64, 1)
	watched := make(chan error, 1)
	go func() {
		watched <- client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: log, Endpoints: endpoints, MaxRevisionChan: lastRevision, ClientSet: clients,
		})
	}()
	if err := runUntilEndOfInput(ctx, log, generator, endpoints, clients); err != nil {
		return err
	}
	revision, err := putLastKey(ctx, endpoints, clients)
	if err != nil {
		return err
	}
	lastRevision <- revision
	if err := <-watched; err != nil {
		return err
	}

	detail := report.TrafficDetail{ExpectUniqueRevision: generator.ExpectUniqueRevision()}
	history, err := report.NewTestReport(zap.NewNop(), filepath.Join(dir, "history"), nil, &detail)
	if err != nil {
		return err
	}
	history.SetClientReports(clients.Reports())
	return history.SaveEtcdData()
}

func runUntilEndOfInput(
	ctx context.Context, log *zap.Logger, generator traffic.Traffic, endpoints []string, clients *client.ClientSet,
) error {
	var running sync.WaitGroup
	stop := make(chan struct{})
	defer running.Wait()
	defer close(stop)

	writers, watchers, compactions := traffic.KeyValueHigh, traffic.WatchDefault, traffic.CompactionDefault
	pace := rate.NewLimiter(requestsPerSecond, requestsPerSecond)
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	writing := traffic.RunTrafficLoopParam{
		QPSLimiter: pace, KeyStore: keys, Storage: objects, Finish: stop,
		IDs:                                clients.IdentityProvider(),
		LeaseIDStorage:                     identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(writers.MaxNonUniqueRequestConcurrency),
	}
	watching := traffic.RunWatchLoopParam{
		QPSLimiter: pace, KeyStore: keys, Storage: objects, Finish: stop, Config: watchers, Logger: log,
	}
	compacting := traffic.RunCompactLoopParam{Period: compactions.Period, Finish: stop}

	if err := traffic.SimulateKeyValueTraffic(ctx, &running, &writers, endpoints, clients, generator, writing); err != nil {
		return err
	}
	if err := traffic.SimulateWatchTraffic(ctx, &running, &watchers, endpoints, clients, generator, watching); err != nil {
		return err
	}
	if err := traffic.SimulateCompactionTraffic(ctx, &running, &compactions, endpoints, clients, tolerant{generator}, compacting); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}

// tolerant restarts etcd's compaction loop, which draws from an empty range and panics if a member's
// status shows an older revision than before. That is allowed after a restart without a leader, and
// if writes were lost, it is for the validators to say so.
type tolerant struct{ traffic.Traffic }

func (t tolerant) RunCompactLoop(ctx context.Context, c *client.RecordingClient, param traffic.RunCompactLoopParam) {
	defer func() {
		if problem := recover(); problem == "invalid argument to Int63n" {
			t.RunCompactLoop(ctx, c, param)
		} else if problem != nil {
			panic(problem)
		}
	}()
	t.Traffic.RunCompactLoop(ctx, c, param)
}

func putLastKey(ctx context.Context, endpoints []string, clients *client.ClientSet) (int64, error) {
	writer, err := clients.NewClient(endpoints)
	if err != nil {
		return 0, err
	}
	response, err := writer.Put(ctx, lastKey, "true")
	if err != nil {
		return 0, fmt.Errorf("the put after the last fault failed: %w", err)
	}
	return response.Header.Revision, nil
}
