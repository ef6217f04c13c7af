package action

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

func (r *Runner) disableFencing(ctx context.Context, _ schedule.Step) error {
	return r.driver.SetFencing(ctx, "disable")
}

func (r *Runner) enableFencing(ctx context.Context, _ schedule.Step) error {
	return r.driver.SetFencing(ctx, "enable")
}

// restartFencingAgent leaves an agent alone that is not running, because fencing may be disabled.
func (r *Runner) restartFencingAgent(ctx context.Context, step schedule.Step) error {
	script := "systemctl try-restart noded-fencing"
	if step.Argument == "kill" {
		script = "if systemctl is-active -q noded-fencing; then systemctl kill --kill-whom=main --signal=KILL noded-fencing; fi"
	}
	return r.driver.RetryShell(ctx, step.Host, script)
}

func (r *Runner) freezeHost(ctx context.Context, step schedule.Step) error {
	return r.driver.Freeze(ctx, step.Host)
}

func (r *Runner) thawHost(ctx context.Context, step schedule.Step) error {
	return r.driver.Thaw(ctx, step.Host)
}

func (r *Runner) stopControlPlane(ctx context.Context, _ schedule.Step) error {
	return r.onAllPeers(ctx, "systemctl stop controld")
}

func (r *Runner) startControlPlane(ctx context.Context, _ schedule.Step) error {
	return r.onAllPeers(ctx, "systemctl start controld")
}

func (r *Runner) onAllPeers(ctx context.Context, script string) (err error) {
	results := make(chan error)
	for peer := 1; peer <= r.driver.Peers; peer++ {
		go func() { results <- r.driver.RetryShell(ctx, peer, script) }()
	}
	for range r.driver.Peers {
		err = errors.Join(err, <-results)
	}
	return err
}

// failOver partitions the singleton's host until the singleton acts elsewhere, as `controld whatif` must have predicted.
// Random accidents alone would let a run pass in which fencing never moves anything.
func (r *Runner) failOver(ctx context.Context, step schedule.Step) error {
	var predicted []string
	err := driver.Retry(ctx, func(ctx context.Context) (err error) {
		if step.Host, err = r.singletonHostInHealthyCluster(ctx); err == nil {
			predicted, err = r.predictSingletonMove(ctx, step.Host)
		}
		return err
	})
	if err != nil {
		return err
	}
	step.Action, step.Duration = "partition", 0
	return r.runStepWith(ctx, step, actionHandler{heal: (*Runner).healPartition, start: func(r *Runner, ctx context.Context, step schedule.Step) error {
		if err := r.partitionHost(ctx, step); err != nil {
			return err
		}
		return r.awaitSingletonMove(ctx, step.Host, predicted)
	}})
}

func (r *Runner) singletonHostInHealthyCluster(ctx context.Context) (int, error) {
	nodes, err := r.driver.API.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return 0, err
	}
	for _, node := range nodes.Items {
		if len(node.Spec.Taints) > 0 {
			return 0, fmt.Errorf("node %s has the taint %s", node.Name, node.Spec.Taints[0].Key)
		}
	}
	latest := r.latestSingleton()
	if time.Since(latest.Ended) > 3*time.Second {
		return 0, errors.New("the singleton does not act")
	}
	return latest.Host, r.driver.CheckArmed(ctx)
}

func (r *Runner) latestSingleton() (latest history.SingletonSpan) {
	r.recorder.WithHistory(func(h *history.History) { latest = h.LatestSingleton() })
	return latest
}

func (r *Runner) awaitSingletonMove(ctx context.Context, from int, predicted []string) error {
	began := time.Now()
	return driver.Retry(ctx, func(context.Context) error {
		latest := r.latestSingleton()
		node := r.driver.Host(latest.Host)
		switch {
		case latest.Host == from:
			return fmt.Errorf("pod %s has not left %s", workload.SingletonPod, node)
		case !slices.Contains(predicted, node):
			return fmt.Errorf("%w: pod %s moved to %s, but controld whatif predicted one of %v", driver.ErrFinal, workload.SingletonPod, node, predicted)
		}
		driver.Logf("the singleton acts on %s after %v", node, latest.Began.Sub(began).Round(time.Second))
		return nil
	})
}
