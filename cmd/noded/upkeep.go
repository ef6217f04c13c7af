package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/internal/journal"
	"github.com/tripod-cluster/tripod/noded"
	"github.com/tripod-cluster/tripod/upkeep"
)

func upkeepCommand() *cobra.Command {
	return &cobra.Command{Use: "upkeep", Short: "Sets apt up and installs as the cluster wishes; noded-upkeep.service runs it", Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error {
		return upkeep.Agent{Place: noded.Upkeep, Log: journal.New(nil), Serves: serves}.Run(c.Context())
	}}
}

// serves asks no more of a version than that it can run pods and hears from the cluster.
func serves(ctx context.Context) error {
	s, err := noded.Ask(ctx)
	if err != nil {
		return err
	}
	if why := cmp.Or(s.SyncLoop, s.RuntimeProblem, s.Network, s.Proxy); why != "" {
		return errors.New(why)
	}
	if s.Ready != "True" {
		return errors.New("the node's Ready condition is " + s.Ready)
	}
	return nil
}
