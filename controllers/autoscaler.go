package controllers

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/controllers/autoscaler"
)

// AutoscalerConfig connects the autoscaler to the control plane. Its IsPeer and RunsCeph are derived from Config.Power.
type AutoscalerConfig = autoscaler.Config

// UpgradeState is what the autoscaler needs to know about `controld upgrade`.
type UpgradeState = autoscaler.Upgrade

func (c *Config) hasAutoscaler() bool { return c.hasPowerControl() && c.Autoscaler.Simulate != nil }

func newAutoscaler(d runtime.Deps, q runtime.Queue, c *Config) (runtime.Controller, error) {
	config := c.Autoscaler
	config.IsPeer = func(node *corev1.Node) bool { return power.IsPeer(node, c.Power.Peers()) }
	config.RunsCeph = func(node string) bool { return c.Power.Ceph != nil && c.Power.Ceph.RunsDaemons(node) }
	return autoscaler.New(d, q, config, machine.Client{Dynamic: c.Dynamic, ClusterID: c.Power.ClusterID}, c.Registerer)
}
