package main

import (
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/internal/host/sandbox"
)

func runCommand(f *flags) *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:   "run",
		Short: "Run the control-plane daemon",
		Long: `Run the control-plane daemon in the foreground. controld.service runs this
command.`,
		Example: "  controld run",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := peer.LoadConfig(f.config)
			if err != nil {
				return peer.WithOwnershipHint(err, cfg.StateDir)
			}
			var level slog.LevelVar
			set := func(s string) {
				var l slog.Level
				if err := l.UnmarshalText([]byte(s)); err == nil {
					level.Set(l)
				}
			}
			set(cfg.LogLevel)
			log := journal.New(&level)
			slog.SetDefault(log)
			hup := make(chan os.Signal, 1)
			signal.Notify(hup, syscall.SIGHUP)
			go func() {
				for range hup {
					n, err := peer.LoadConfig(f.config)
					if err != nil {
						log.ErrorContext(journal.WithoutDeduplication(c.Context()), "configuration not reloaded", "error", peer.WithOwnershipHint(err, cfg.StateDir))
						continue
					}
					set(n.LogLevel)
					log.Info("log level reloaded; other settings take effect at the next start", "level", n.LogLevel)
				}
			}()
			heap.Bound()
			load := func() (peer.Config, error) { return peer.LoadConfig(f.config) }
			if err := daemon.Run(c.Context(), cfg, daemon.Options{Version: version, Log: log, Load: load, ConfigPath: f.config}); err != nil {
				err = sandbox.ExplainUnreachable(err, cfg.StateDir, filepath.Dir(peer.DefaultConfigPath))
				return fmt.Errorf("run: %w", peer.WithOwnershipHint(err, cfg.StateDir))
			}
			return nil
		},
	})
}
