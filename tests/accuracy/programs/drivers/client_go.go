// A controller that follows client-go's leader election example. See ../logs.py for its log.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	core "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

var pod = os.Getenv("POD")
var log, _ = os.OpenFile("/logs/"+pod+".log", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)

func record(event string) {
	line := fmt.Sprintf("%.3f %s\n", float64(time.Now().UnixMilli())/1000, event)
	log.WriteString(line)
	fmt.Print(line)
}

func seconds(name string) time.Duration {
	value, _ := strconv.ParseFloat(os.Getenv(name), 64)
	return time.Duration(value * float64(time.Second))
}

// recordingLock logs the writes that succeed, because the library has no callback for them.
type recordingLock struct{ resourcelock.Interface }

func recordWrite(lease resourcelock.LeaderElectionRecord, err error) error {
	if err == nil && lease.HolderIdentity == "" {
		record("released")
	} else if err == nil {
		record("renewed")
	}
	return err
}

func (lock recordingLock) Create(ctx context.Context, lease resourcelock.LeaderElectionRecord) error {
	return recordWrite(lease, lock.Interface.Create(ctx, lease))
}

func (lock recordingLock) Update(ctx context.Context, lease resourcelock.LeaderElectionRecord) error {
	return recordWrite(lease, lock.Interface.Update(ctx, lease))
}

func work(ctx context.Context, maps core.ConfigMapInterface) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	record("working")
	patch := fmt.Appendf(nil, `{"data": {"at": "%d"}}`, time.Now().UnixMilli())
	maps.Patch(ctx, "work", types.MergePatchType, patch, meta.PatchOptions{})
}

// release clears the Lease after SIGTERM, if this pod still holds it.
func release(lock resourcelock.Interface) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	if lease, _, err := lock.Get(ctx); err == nil && lease.HolderIdentity == pod {
		lease.HolderIdentity = ""
		lock.Update(ctx, *lease)
	}
}

func main() {
	record("started")
	config, err := rest.InClusterConfig()
	if err != nil {
		panic(err)
	}
	maps := core.NewForConfigOrDie(config).ConfigMaps("default")
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	var working sync.Mutex
	go func() {
		<-signals
		working.Lock() // ReleaseOnCancel requires that the work ends first.
		cancel()
	}()
	lock := recordingLock{&resourcelock.LeaseLock{
		LeaseMeta:  meta.ObjectMeta{Namespace: "default", Name: "controller"},
		Client:     coordination.NewForConfigOrDie(config),
		LockConfig: resourcelock.ResourceLockConfig{Identity: pod},
	}}
	leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
		Lock:            lock,
		ReleaseOnCancel: os.Getenv("RELEASE") != "",
		LeaseDuration:   seconds("LEASE"),
		RenewDeadline:   seconds("DEADLINE"),
		RetryPeriod:     seconds("RETRY"),
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) {
				for ctx.Err() == nil {
					working.Lock()
					work(ctx, maps)
					working.Unlock()
					time.Sleep(500 * time.Millisecond)
				}
			},
			OnStoppedLeading: func() {
				if ctx.Err() != nil && os.Getenv("HANDOVER") != "" {
					release(lock)
				}
				record("lost")
				os.Exit(0)
			},
		},
	})
}
