//go:build system

package scale

import (
	"context"
	"errors"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
)

// killLeader returns the time just before the kill.
func (c *cluster) killLeader(ctx context.Context) (time.Time, error) {
	host, err := c.leader(ctx)
	began := time.Now()
	if err == nil {
		c.setKilled(host)
		c.plane.KillHost(host)
	}
	return began, err
}

// bindOnePod polls the pod, because its node may still be reconnecting.
func (c *cluster) bindOnePod(ctx context.Context) error {
	pods, pod := c.admin().CoreV1().Pods(probeNamespace), c.probes.newPod()
	if err := create(ctx, pods.Create, pod); err != nil {
		return err
	}
	defer c.progress.Add(1)
	return retry(ctx, func(ctx context.Context) error {
		current, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
		if err == nil && current.Spec.NodeName == "" {
			err = errors.New("a new pod is not bound")
		}
		return err
	})
}

// measureFailover leaves the leader's host down.
func (c *cluster) measureFailover(ctx context.Context) error {
	relists := c.nodes.Relists.Load()
	began, err := c.killLeader(ctx)
	if err != nil {
		return err
	}
	if err := c.bindOnePod(ctx); err != nil {
		return err
	}
	c.record(report.Failover, time.Since(began).Seconds())
	if err := c.awaitStreams(ctx); err != nil {
		return err
	}
	c.record(report.Reconnect, time.Since(began).Seconds())
	err = sequence(ctx, c.awaitControllers, c.resetProbes)
	c.record(report.Relists, float64(c.nodes.Relists.Load()-relists))
	return err
}

// measureRestart starts the host that is down. If there is none, it kills the leader first.
func (c *cluster) measureRestart(ctx context.Context) error {
	if c.killed < 0 {
		if _, err := c.killLeader(ctx); err != nil {
			return err
		}
	}
	host, began := c.killed, time.Now()
	c.plane.StartHost(host)
	defer c.setKilled(-1)
	if err := retry(ctx, func(ctx context.Context) error {
		// Loading a large store shows no progress from outside, so only the part's time limit applies.
		c.progress.Add(1)
		_, err := c.plane.API(host).Get(ctx, "/readyz")
		return err
	}); err != nil {
		return err
	}
	c.stores[host].ActiveConnection().ResetConnectBackoff()
	c.setKilled(-1)
	c.record(report.Restart, time.Since(began).Seconds())
	c.progress.Add(1)
	if err := c.bindOnePod(ctx); err != nil {
		return err
	}
	c.record(report.RestartBind, time.Since(began).Seconds())
	usage, err := c.plane.Usage(host)
	if err != nil {
		return err
	}
	c.record(report.RestartMemory, usage.PeakMiB)
	return c.deleteProbePods(ctx)
}
