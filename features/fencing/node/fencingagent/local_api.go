package fencingagent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const longPollTimeout = 20 * time.Second

// Handler serves the routes of package agentapi. It trusts every client.
func (a *Agent) Handler() http.Handler {
	return hostapi.NewMux(hostapi.FencingSocket, []hostapi.Handler{
		hostapi.Handle(agentapi.StatusRoute, withStatus(a, func(ctx context.Context, r agentapi.StatusRequest) error {
			ctx, cancel := context.WithTimeout(ctx, longPollTimeout)
			defer cancel()
			a.WaitForChange(ctx, r.Version)
			return nil
		})),
		hostapi.Handle(agentapi.WorkloadsRoute, withStatus(a, a.setWorkloads)),
		hostapi.Handle(agentapi.CleanupRoute, withStatus(a, a.reportCleanup)),
		hostapi.Handle(agentapi.ReleaseRoute, withStatus(a, a.forceRelease)),
	})
}

// withStatus handles a request, and then answers with the status.
func withStatus[Request any](a *Agent, handle func(context.Context, Request) error) func(context.Context, Request) (agentapi.Status, error) {
	return func(ctx context.Context, request Request) (agentapi.Status, error) {
		err := handle(ctx, request)
		return a.Status(), err
	}
}

func validatePod(pod agentapi.Pod) error {
	switch {
	case pod.UID == "":
		return errors.New("a pod has no UID")
	case pod.Cgroup != "" && (path.Clean(pod.Cgroup) != pod.Cgroup || !strings.Contains(strings.TrimPrefix(path.Base(pod.Cgroup), "kubepods"), "pod")):
		return fmt.Errorf("pod %s: %q is not the cgroup of a pod", pod.UID, pod.Cgroup)
	case slices.Contains(pod.Addresses, netip.Addr{}) || slices.ContainsFunc(pod.Storage, func(s netip.AddrPort) bool { return !s.IsValid() }):
		return fmt.Errorf("pod %s has an empty address", pod.UID)
	}
	return nil
}

// mergeWorkloads adds an incomplete list to the known one. It forgets nothing that the filter covers.
func mergeWorkloads(known, partial agentapi.Workloads) agentapi.Workloads {
	merged := agentapi.Workloads{Enabled: partial.Enabled, Incomplete: known.Incomplete || !known.Enabled, Pods: slices.Clone(known.Pods)}
	for _, pod := range partial.Pods {
		i := slices.IndexFunc(merged.Pods, func(p agentapi.Pod) bool { return p.UID == pod.UID })
		if i < 0 {
			merged.Pods = append(merged.Pods, pod)
			continue
		}
		old := merged.Pods[i]
		pod.Addresses = slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(old.Addresses, pod.Addresses)), netip.Addr.Compare))
		pod.Storage = slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(old.Storage, pod.Storage)), netip.AddrPort.Compare))
		pod.UnknownStorage, pod.HostNetwork = pod.UnknownStorage || old.UnknownStorage, pod.HostNetwork || old.HostNetwork
		pod.Cgroup = cmp.Or(pod.Cgroup, old.Cgroup)
		merged.Pods[i] = pod
	}
	return merged
}

func (a *Agent) setWorkloads(ctx context.Context, w agentapi.Workloads) (err error) {
	for _, pod := range w.Pods {
		if err := validatePod(pod); err != nil {
			return err
		}
	}
	a.update(func() {
		if err = ctx.Err(); err != nil {
			return // noded has given up on this list, and may have sent a newer one.
		}
		if w.Incomplete {
			w = mergeWorkloads(a.workloads, w)
		}
		slices.SortFunc(w.Pods, func(p, q agentapi.Pod) int { return strings.Compare(p.UID, q.UID) })
		if err = SaveJSON(a.cfg.RuntimeDir, workloadsFile, w); err != nil {
			return
		}
		if w.Enabled != a.workloads.Enabled {
			a.sync.dueAt = 0
		}
		a.workloads = w
	})
	if err != nil {
		return err
	}
	// A node whose filter does not work stays unarmed, and must still be able to start pods.
	if err := a.applyFilter(); err != nil && a.Status().Armed {
		return err
	}
	return nil
}

func (a *Agent) reportCleanup(_ context.Context, r agentapi.CleanupReport) error {
	a.update(func() {
		if r.Lease == "" || r.Lease != a.lease.Cleanup {
			return
		}
		if r.Killed {
			a.lease.Killed = r.Lease
		}
		if r.Done {
			a.lease.FinishCleanup(r.Lease)
			a.sync.notBefore = 0
			a.setProblem(podCleanup, nil)
		} else if r.Problem != "" {
			a.setProblem(podCleanup, errors.New(r.Problem))
		}
		a.saveLease()
	})
	return errors.Join(a.applyFreezer(), a.applyFilter())
}

func (a *Agent) forceRelease(context.Context, struct{}) (err error) {
	a.update(func() {
		if a.lease.Cleanup != "" {
			err = errors.New("this node has lost its lease, so its pods may already run on other nodes: let noded finish the cleanup, or reboot this host")
			return
		}
		a.lease.Sequence++ // An answer to an earlier request must not end the release.
		a.lease.Armed, a.lease.Forced, a.sync.acknowledged = false, true, nil
		a.saveLease()
	})
	if err != nil {
		return err
	}
	return errors.Join(a.applyFilter(), a.applyFreezer())
}
