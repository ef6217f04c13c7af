package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/startupgc"
	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/internal/host/sandbox"
	"github.com/tripod-cluster/tripod/internal/hostapi"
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
			hup, reloads := make(chan os.Signal, 1), make(chan os.Signal, 1)
			signal.Notify(hup, syscall.SIGHUP)
			signal.Notify(reloads, syscall.SIGHUP)
			go func() {
				for range hup {
					n, err := peer.LoadConfig(f.config)
					if err != nil {
						log.ErrorContext(journal.WithoutDeduplication(c.Context()), "configuration not reloaded", "error", peer.WithOwnershipHint(err, cfg.StateDir))
						continue
					}
					set(n.LogLevel)
					log.Info("log level reloaded; this host's other keys take effect at the next start", "level", n.LogLevel)
				}
			}()
			started := func() { // systemd takes a reload during the start for done, and sends no signal.
				if n, err := peer.LoadConfig(f.config); err == nil {
					set(n.LogLevel)
				}
			}
			startupgc.End()
			heap.Bound()
			err = daemon.Run(c.Context(), cfg, daemon.Options{Version: version, Log: log, Load: f.load, ConfigPath: f.config, Reloads: reloads, Started: started})
			if errors.Is(err, daemon.ErrStartAgain) && c.Context().Err() == nil {
				// The process keeps its ID, so that `systemctl start` returns only when the peer serves.
				log.Info("starting again", "reason", err)
				err = startAgain()
			}
			if err != nil {
				err = sandbox.ExplainUnreachable(err, cfg.StateDir, filepath.Dir(peer.DefaultConfigPath))
				return fmt.Errorf("run: %w", peer.WithOwnershipHint(err, cfg.StateDir))
			}
			return nil
		},
	})
}

func startAgain() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	return syscall.Exec(program, os.Args, os.Environ())
}

// reloadCommand lets `systemctl reload controld` wait until the site has the edits, and fail if it has not.
func reloadCommand() *cobra.Command {
	return cli.Service(&cobra.Command{
		Use:     "reload",
		Short:   "Make the edits in controld.yaml the site's values",
		Long:    "controld.service runs this command for `systemctl reload controld`.",
		Example: "  controld reload",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			err := hostapi.Do(c.Context(), admin, siteconfig.ReloadRoute, hostapi.None{})
			if errors.Is(err, hostapi.ErrUnsupported) { // A restore drill shares no settings.
				return nil
			}
			return err
		},
	})
}
