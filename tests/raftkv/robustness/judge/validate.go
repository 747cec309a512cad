package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

const checkerTimeout = 2 * time.Minute

type verdict struct {
	// Results has etcd's status for each validator. It is empty for a validator that was skipped.
	Results map[string]string `json:"results"`
	Counts  map[string]int    `json:"counts"`
}

func writeVerdict(log *zap.Logger, dir string) error {
	history := filepath.Join(dir, "history")
	clients, err := report.LoadClientReports(history)
	if err != nil {
		return err
	}
	detail, err := report.LoadTrafficDetail(history)
	if err != nil {
		return err
	}
	data, err := os.ReadFile(filepath.Join(dir, "persisted.json"))
	if err != nil {
		return err
	}
	var persisted []model.EtcdRequest
	if err := json.Unmarshal(data, &persisted); err != nil {
		return err
	}

	counts := countOperations(clients)
	for i := range clients {
		clients[i].KeyValue = slices.DeleteFunc(clients[i].KeyValue, withoutEffect(persisted))
	}
	config := validate.Config{ExpectRevisionUnique: detail.ExpectUniqueRevision}
	result := validate.ValidateAndReturnVisualize(log, config, clients, persisted, checkerTimeout)
	data, err = json.Marshal(verdict{Counts: counts, Results: map[string]string{
		"assumptions":  result.Assumptions.String(),
		"linearizable": result.Linearization.String(),
		"watch":        result.Watch.String(),
		"serializable": result.Serializable.String(),
	}})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "verdict.json"), data, 0o644)
}

// withoutEffect recognizes the unanswered lease requests that change nothing in etcd's model: grants,
// whose ID nobody learned, and revocations that are in no log. The checker would try each of them at
// every later point, which doubles its work. Leaving them out cannot make a history linearizable.
func withoutEffect(persisted []model.EtcdRequest) func(porcupine.Operation) bool {
	revoked := map[int64]bool{}
	for _, request := range persisted {
		if request.Type == model.LeaseRevoke {
			revoked[request.LeaseRevoke.LeaseID] = true
		}
	}
	return func(operation porcupine.Operation) bool {
		request := operation.Input.(model.EtcdRequest)
		if operation.Output.(model.MaybeEtcdResponse).Error == "" {
			return false
		}
		if request.Type == model.LeaseRevoke {
			return !revoked[request.LeaseRevoke.LeaseID]
		}
		return request.Type == model.LeaseGrant
	}
}

func countOperations(clients []report.ClientReport) map[string]int {
	counts := map[string]int{}
	for _, client := range clients {
		counts["watch events"] += client.WatchEventCount()
		for _, operation := range client.KeyValue {
			request := operation.Input.(model.EtcdRequest)
			response := operation.Output.(model.MaybeEtcdResponse)
			if response.Error != "" {
				counts["failed operations"]++
				continue
			}
			counts["answered operations"]++
			if response.Compact != nil {
				counts["compactions"]++
			}
			if request.Type == model.Range && request.Range.Revision != 0 {
				counts["historical reads"]++
			}
		}
	}
	return counts
}
