package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func tokenDeleteCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:               "delete ID",
		Short:             "Revoke a join token",
		Long:              "Revoke the join token with an ID that `controld token list` shows.",
		Example:           "  controld token delete abc123",
		ValidArgsFunction: cli.Positional(cli.Names(membershipapi.NewClient(admin).Tokens, func(t membershipapi.TokenInfo) string { return t.ID })),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			request := membershipapi.DeleteTokenRequest{ID: args[0]}
			plan := cli.Plan{Effects: "No further host can join with this token. The hosts that have joined stay in the cluster."}
			if sent, err := confirmAndSend(c, plan, func(ctx context.Context) error {
				return hostapi.Do(ctx, admin, membershipapi.DeleteTokenRoute, request)
			}); !sent {
				return err
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "token %s is revoked\n", request.ID)
			return err
		},
	})
}
