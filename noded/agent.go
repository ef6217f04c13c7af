package noded

import (
	"context"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/providers"
	"github.com/tripod-cluster/tripod/nodeagent/shutdown"
)

// withPodSettings copies the eviction, resource and pod source settings from noded.yaml into c.
func withPodSettings(cfg config.Config, c nodeagent.Config) nodeagent.Config {
	c.EvictionHard, _ = cfg.Thresholds() // checked when the file was read
	c.Eviction, _ = cfg.Eviction()
	c.Eviction.VolumeSpace = reservedVolumeBytesFunc(cfg)
	c.SoftEvictionGrace = time.Duration(cfg.EvictionMaxPodGracePeriod) * time.Second
	c.PodPIDs = int64(max(cfg.PodPidsLimit, 0))
	c.IDsPerPod = int64(cfg.UserNamespaces.IDsPerPod)
	c.ProtectMemory = cfg.MemoryReservationPolicy == "TieredReservation"
	c.ThrottleMemory, _ = cfg.ThrottlingFactor()
	c.LimitedSwap = cfg.MemorySwap.SwapBehavior == "LimitedSwap"
	c.SeccompDefault, c.StaticPods, c.LocalDriver = cfg.SeccompDefault, cfg.StaticPodPath, disks.Driver
	c.Providers, _ = loadCredentialProviders(cfg) // Check reports the error; pods that need no credential provider still run
	c.Remember = map[string]nodeagent.Remember{"withoutSecrets": nodeagent.RememberWithoutSecrets, "all": nodeagent.RememberAll}[cfg.RememberPods]
	return c
}

func loadCredentialProviders(cfg config.Config) ([]*providers.Provider, error) {
	list, err := providers.Load(cfg.ImageCredentialProviderConfig, cfg.ImageCredentialProviderBinDir)
	if err != nil {
		return nil, fmt.Errorf("imageCredentialProviderConfig: %w", err)
	}
	return list, nil
}

// handleHostShutdown terminates pods gracefully when the host shuts down.
func (d *daemon) handleHostShutdown(ctx context.Context) {
	if grace, _ := d.config().ShutdownGrace(); grace > 0 {
		shutdown.Run(ctx, shutdown.Config{Grace: grace, Close: d.agent.Close, Open: d.agent.Open, Log: d.node.Log})
	}
	<-ctx.Done()
}
