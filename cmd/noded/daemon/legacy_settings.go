package daemon

import (
	"context"
	"errors"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	upgradenode "github.com/tripod-cluster/tripod/features/upgrade/node"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// legacySettingsFeature polls the cluster's settings while the node's peer runs a release that does not send them. Such a
// peer changes a ServiceCIDR to announce new networks.
func legacySettingsFeature(n *feature.Node, cidrs *networksnode.Manager, supply *upgradenode.Manager) feature.Feature {
	poll := func(ctx context.Context) (retry bool, _ error) {
		if !n.Feed.NeedsPolling() {
			return false, nil
		}
		supply.RepeatPolledSettings()
		settings, err := fetchLegacySettings(ctx, n.Kube.CoreV1().RESTClient())
		n.Feed.SetPolled(settings)
		if err != nil { // Other components report an unreachable API.
			n.Log.Debug("cannot poll all of the cluster's settings; keeping the last known ones", "err", err)
		}
		return err != nil, nil
	}
	run := func(ctx context.Context) error {
		changed, err := cidrs.WatchServiceCIDRs()
		if err != nil {
			return err
		}
		return feature.PollWithRetries(ctx, n.ScaledInterval, changed, poll)
	}
	return feature.Feature{Tasks: []feature.Task{{Name: "settings poll", Run: run}}}
}

// fetchLegacySettings returns the settings that the peer serves, and the errors for the others.
func fetchLegacySettings(ctx context.Context, api rest.Interface) (s nodefeed.Settings, _ error) {
	record, securityErr := bootstrap.FetchSecurity(ctx, api)
	if securityErr == nil {
		s.Security = &record
	}
	cidrs, networksErr := bootstrap.AskNetworks(ctx, api)
	if networksErr == nil {
		s.Networks = &cidrs
	}
	// Those two reads need a quorum. A peer without one would still serve its CAs, which may be outdated.
	if securityErr != nil && networksErr != nil {
		return s, errors.Join(securityErr, networksErr)
	}
	trust, trustErr := bootstrap.AskTrust(ctx, api)
	if trustErr == nil {
		s.Trust = &trust
	}
	return s, errors.Join(securityErr, networksErr, trustErr)
}
