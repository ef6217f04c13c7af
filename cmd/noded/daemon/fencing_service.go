package daemon

import (
	"context"
	"log/slog"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/service"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// RunFencingAgent is the main function of noded-fencing.service. It returns when fencing is off, or after ctx has ended.
func RunFencingAgent(ctx context.Context, load func() (config.Config, error)) error {
	log := journal.New(nil)
	go func() { // A restart must not wait for the disk before its first renewal.
		if err := service.LockProgram(); err != nil {
			log.Info("cannot lock the fencing agent's code in memory", "err", err)
		}
	}()
	return service.Run(ctx, agentapi.RuntimeDir, load, log, service.SystemdHost{})
}

// CheckFencingReset fails if the node's fencing state makes a reset unsafe. It changes nothing.
func CheckFencingReset() error { return service.CheckReset(agentapi.RuntimeDir) }

// PrepareFencingReset makes it possible to stop pods that fencing has frozen. noded must have stopped.
func PrepareFencingReset(ctx context.Context) error {
	return service.PrepareReset(ctx, agentapi.RuntimeDir)
}

// ResetFencing stops the fencing agent and removes its packet filter. The pods must have stopped.
func ResetFencing(ctx context.Context) error { return service.Reset(ctx, agentapi.RuntimeDir) }

func removeStaleFencingFilter(log *slog.Logger) {
	if err := service.RemoveStaleFilter(agentapi.RuntimeDir); err != nil {
		log.Warn("cannot check for a stale nftables table of the fencing agent", "err", err)
	}
}
