package noded

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/security"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// pollInterval returns how often this node checks the cluster's security settings, the root CA ConfigMap and a
// working peer's readiness. It grows with the cluster, so that 5,000 nodes send no more of these requests than 500.
func (d *daemon) pollInterval() time.Duration {
	nodes := len(d.nodeInformers.Core().V1().Nodes().Informer().GetStore().ListKeys())
	return min(max(15*time.Second, time.Duration(nodes)*60*time.Millisecond), 5*time.Minute)
}

// startupSecurity returns the settings that noded starts with. It asks a peer first, because the cluster may have been
// hardened while this node was down. If no peer answers and the saved copy is damaged, it fails rather than run pods
// with less protection.
func startupSecurity(stateDir string, api rest.Interface, log *slog.Logger) (security.Settings, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	record, fetchErr := bootstrap.FetchSecurity(ctx, api)
	if fetchErr == nil {
		if err := security.Sync(stateDir, record.Settings); err != nil {
			log.Warn("cannot save the security settings; retrying", "err", err)
		}
		return record.Settings, nil
	}
	saved, err := security.Load(stateDir)
	if err != nil {
		return saved, fmt.Errorf("%w; %w: noded starts when a peer answers, or with a copy of that file from another node", err, fetchErr)
	}
	return saved, nil
}

// withSecurityProfile returns the effective configuration. A PID limit in noded.yaml overrides the profile's.
func withSecurityProfile(cfg config.Config, s security.Settings) config.Config {
	if s.Profile == security.CIS {
		cfg.SeccompDefault = true
		if cfg.PodPidsLimit < 0 {
			cfg.PodPidsLimit = security.PodPIDLimit
		}
	}
	return cfg
}

// watchSecurity publishes the settings that this process runs with, and returns errRestart when the cluster's differ.
func (d *daemon) watchSecurity(ctx context.Context) error {
	return pollWithRetries(ctx, d.pollInterval, d.syncSecurity)
}

// pollRetryDelay is the longest pause after one failed poll. Further failures get the usual interval, so that overloaded
// peers are not polled more often.
const pollRetryDelay = 30 * time.Second

// pollWithRetries calls poll until it returns an error or ctx ends.
func pollWithRetries(ctx context.Context, interval func() time.Duration, poll func(context.Context) (retry bool, err error)) error {
	// The first polls follow each other quickly, because the Node may not be registered or cached yet.
	for pause, limit, failed := time.Second, time.Second, false; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
		retry, err := poll(ctx)
		if err != nil {
			return err
		}
		limit = min(2*limit, interval())
		if pause = limit; retry && !failed {
			pause = min(limit, pollRetryDelay)
		}
		failed = retry
	}
}

// syncSecurity fetches, applies and reports the settings once. retry is true if a request has failed. The only error is
// errRestart.
func (d *daemon) syncSecurity(ctx context.Context) (retry bool, err error) {
	var problem error
	if record, err := bootstrap.FetchSecurity(ctx, d.kube.CoreV1().RESTClient()); err != nil {
		// Other components report an unreachable API.
		d.log.Debug("keeping the last known security settings", "err", err)
		retry = !errors.Is(err, bootstrap.ErrSecurityUnsupported)
	} else if problem = d.applySecurity(record); errors.Is(problem, errRestart) {
		return false, problem
	}
	reportErr := d.reportSecurity(ctx, problem)
	if err := errors.Join(problem, reportErr); err != nil && ctx.Err() == nil {
		d.log.Warn("cannot sync the security settings; retrying", "err", err)
	}
	return retry || reportErr != nil, nil
}

// applySecurity saves the cluster's settings. It returns errRestart, or the reason why noded cannot apply them.
func (d *daemon) applySecurity(record security.Record) error {
	if err := security.Sync(d.config().StateDir, record.Settings); err != nil {
		return err
	}
	if record.Settings == d.security || record.PeersPending {
		return nil
	}
	return d.requestRestart("the cluster's security settings have changed", "settings", record.String())
}

// reportSecurity updates the Node's annotation if it is outdated.
func (d *daemon) reportSecurity(ctx context.Context, problem error) error {
	node, err := d.nodeInformers.Core().V1().Nodes().Lister().Get(d.nodeName)
	if err != nil {
		return nil //nolint:nilerr // the Node is not registered yet
	}
	cfg := withSecurityProfile(d.config(), d.security)
	report := security.NodeReport{Settings: d.security, SeccompDefault: cfg.SeccompDefault, PodPidsLimit: cfg.PodPidsLimit}
	if problem != nil {
		report.Problem = problem.Error()
	}
	if err := d.podNetwork.ProbeSourceChecks(ctx); err != nil {
		report.HardeningBlocker = err.Error()
	}
	value, err := json.Marshal(report)
	if err != nil || node.Annotations[security.NodeAnnotation] == string(value) {
		return err
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]string{security.NodeAnnotation: string(value)}}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	_, err = d.kube.CoreV1().Nodes().Patch(ctx, d.nodeName, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}
