package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
)

func recoveryKeyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "recovery-key",
		Short: "Create a new recovery key and print it once",
		Long: `Create a recovery key. With it, a snapshot can restore the whole cluster on a
new host, including the CAs and encryption keys. The key is printed once and is
not stored anywhere.

The new key works for snapshots taken from now on. Older snapshots need the
previous key.`,
		Example: "  controld recovery-key",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return newRecoveryKey(c.Context(), c.OutOrStdout())
		},
	}
}

// newRecoveryKey generates a recovery key. It prints the key only after the cluster has stored the public half, so the
// operator never sees a key that decrypts nothing.
func newRecoveryKey(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // so that init still gets to print the join commands
	defer cancel()
	secret, public, err := seal.NewRecoveryKey()
	if err != nil {
		return err
	}
	if err := peer.NewAdmin(peer.AdminSocket).SetRecoveryKey(ctx, public); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "The recovery key is shown only once. Store it away from the hosts, on paper or in a safe.\nWith it, any snapshot taken from now on can restore the whole cluster on a new host:\n\n  %s\n\n", secret)
	return err
}
