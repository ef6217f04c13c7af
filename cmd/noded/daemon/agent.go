package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
	podlogsnode "github.com/tripod-cluster/tripod/features/podlogs/node"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/providers"
)

// withPodSettings copies the eviction, resource and pod source settings from noded.yaml into c.
func withPodSettings(cfg config.Config, c nodeagent.Config) nodeagent.Config {
	c.EvictionHard, _ = cfg.Thresholds() // checked when the file was read
	c.Eviction, _ = cfg.Eviction()
	reservations := volumeReservations(cfg)
	c.Eviction.VolumeSpace, c.Eviction.Trash = reservations.On, reservations
	c.SoftEvictionGrace = time.Duration(cfg.EvictionMaxPodGracePeriod) * time.Second
	c.PodPIDs = int64(max(cfg.PodPidsLimit, 0))
	c.ContainerLogMaxSize, _ = cfg.ContainerLogMaxBytes()
	c.ContainerLogMaxFiles = cfg.ContainerLogMaxFiles
	c.IDsPerPod = int64(cfg.UserNamespaces.IDsPerPod)
	c.ProtectMemory = cfg.MemoryReservationPolicy == "TieredReservation"
	c.ThrottleMemory, _ = cfg.ThrottlingFactor()
	c.LimitedSwap = cfg.MemorySwap.SwapBehavior == "LimitedSwap"
	c.SeccompDefault, c.StaticPods, c.LocalDriver = cfg.SeccompDefault, cfg.StaticPodPath, disks.Driver
	c.DefaultSysctls = cfg.DefaultSysctls()
	c.ImageGC.HighPercent, c.ImageGC.LowPercent = cfg.ImageGCHighThresholdPercent, cfg.ImageGCLowThresholdPercent
	c.ImageGC.MaxAge, _ = cfg.ImageMaxAge()
	c.MaxRestartDelay, _ = cfg.MaxRestartDelay()
	c.NoCPUQuota = !cfg.CPUCFSQuota
	c.CPUQuotaPeriod, _ = cfg.QuotaPeriod()
	c.Providers, _ = loadCredentialProviders(cfg) // Check reports the error; pods that need no credential provider still run
	c.Remember = map[string]nodeagent.Remember{"withoutSecrets": nodeagent.RememberWithoutSecrets, "all": nodeagent.RememberAll}[cfg.RememberPods]
	return c
}

func openEndedLogs(cfg config.Config, log *slog.Logger) *podlogsnode.Archive {
	maxAge, maxBytes, _ := cfg.EndedContainerLogLimits() // checked when the file was read
	return podlogsnode.Open(podlogsnode.Config{PodLogsDir: nodeagent.DefaultPodLogsDir, MaxAge: maxAge, MaxBytes: maxBytes, Log: log})
}

func loadCredentialProviders(cfg config.Config) ([]*providers.Provider, error) {
	list, err := providers.Load(cfg.ImageCredentialProviderConfig, cfg.ImageCredentialProviderBinDir)
	if err != nil {
		return nil, fmt.Errorf("imageCredentialProviderConfig: %w", err)
	}
	return list, nil
}

const capacityCheckInterval = 30 * time.Second

// agentFeature runs the node agent, and restarts noded when the host has gained or lost CPUs, memory, huge pages or disk
// space. Admission, the cgroups and the Node's status all use the capacity measured at startup.
func agentFeature(n *feature.Node, agent *nodeagent.Agent) feature.Feature {
	watchCapacity := func(ctx context.Context) error {
		return n.RestartOnChange(ctx, capacityCheckInterval, "this host's capacity", agent.CapacityChange)
	}
	return feature.Feature{Tasks: []feature.Task{{Name: "node agent", Run: agent.Run}, {Name: "node capacity watch", Run: watchCapacity}}}
}
