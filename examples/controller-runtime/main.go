// Command pages is an operator that keeps a ConfigMap for each Page. README.md shows how to test it.
package main

import (
	"flag"
	"log/slog"
	"os"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client/config"
	"sigs.k8s.io/controller-runtime/pkg/healthz"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/manager/signals"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

func main() {
	elect := flag.Bool("leader-elect", false, "work only while holding the Lease in the pod's namespace")
	probes := flag.String("health-probe-bind-address", "0", "address that serves /healthz, or 0 for none")
	flag.Parse()

	logger := logr.FromSlogHandler(slog.NewTextHandler(os.Stderr, nil))
	log.SetLogger(logger)
	klog.SetLogger(logger)

	// Start returns an error when the Lease is lost. Exiting is what stops the former leader's work.
	if err := run(*elect, *probes); err != nil {
		logger.Error(err, "the operator stopped")
		os.Exit(1)
	}
}

func run(elect bool, probes string) error {
	scheme := runtime.NewScheme()
	addPages(scheme)
	if err := corev1.AddToScheme(scheme); err != nil {
		return err
	}
	cluster, err := config.GetConfig()
	if err != nil {
		return err
	}
	// LeaderElectionReleaseOnCancel stays off. With it, a leader that cannot reach the API server
	// keeps working while it tries to release the Lease, which can outlast the Lease.
	mgr, err := manager.New(cluster, manager.Options{
		Scheme:                 scheme,
		LeaderElection:         elect,
		LeaderElectionID:       "pages",
		HealthProbeBindAddress: probes,
		Metrics:                metrics.Options{BindAddress: "0"},
	})
	if err != nil {
		return err
	}
	if err := mgr.AddHealthzCheck("ping", healthz.Ping); err != nil {
		return err
	}
	err = builder.ControllerManagedBy(mgr).
		For(&Page{}).
		Owns(&corev1.ConfigMap{}).
		Complete(&PageReconciler{Client: mgr.GetClient()})
	if err != nil {
		return err
	}
	return mgr.Start(signals.SetupSignalHandler())
}
