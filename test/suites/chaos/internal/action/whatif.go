package action

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

// whatifReport is the part of the JSON of `controld whatif node` that the actions check.
type whatifReport struct {
	Hosts []struct {
		Name   string
		Fenced bool
		Pods   []struct {
			Name, Owner, Outcome, To, PreemptedBy string
			Alternatives                          []string
		}
	}
}

func (r *Runner) askWhatif(ctx context.Context, arguments string) (report whatifReport, err error) {
	out, err := r.driver.RetryOnPeers(ctx, "timeout 30 controld whatif node --json "+arguments)
	if err != nil {
		return report, err
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return report, fmt.Errorf("decode the output of controld whatif: %w", err)
	}
	return report, nil
}

// checkWhatif fails on predictions that are wrong in every state of the site.
func (r *Runner) checkWhatif(ctx context.Context, step schedule.Step) error {
	drain := step.Argument == "drain"
	report, err := r.askWhatif(ctx, fmt.Sprintf("--drain=%t", drain))
	if err != nil {
		return err
	}
	if len(report.Hosts) < r.driver.Hosts()-1 { // One host may be joining again.
		return fmt.Errorf("controld whatif lists %d of %d hosts", len(report.Hosts), r.driver.Hosts())
	}
	for _, host := range report.Hosts {
		for _, pod := range host.Pods {
			isLedger := pod.Owner == "StatefulSet/ledger"
			tiedToHost := isLedger && !r.driver.Ceph || pod.Owner == "DaemonSet/client"
			needsFencing := (pod.Name == workload.SingletonPod || isLedger) && !drain && pod.PreemptedBy == ""
			if pod.Outcome == "Moves" && (pod.To == host.Name || tiedToHost || needsFencing && !host.Fenced) {
				return fmt.Errorf("controld whatif predicts the impossible move of pod %s from %s to %s", pod.Name, host.Name, pod.To)
			}
		}
	}
	return nil
}

// predictSingletonMove returns the nodes to which the singleton may move if its host fails.
func (r *Runner) predictSingletonMove(ctx context.Context, from int) ([]string, error) {
	report, err := r.askWhatif(ctx, r.driver.Host(from))
	if err != nil {
		return nil, err
	}
	for _, host := range report.Hosts {
		for _, pod := range host.Pods {
			if pod.Name == workload.SingletonPod && pod.Outcome == "Moves" {
				return append(pod.Alternatives, pod.To), nil
			}
		}
	}
	return nil, fmt.Errorf("controld whatif does not predict that pod %s moves: %+v", workload.SingletonPod, report)
}
