package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

func encryptionCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "encryption",
		Short: "Show and rotate the key that encrypts Secrets at rest",
		Long: `A new or hardened cluster encrypts Secrets and application records with a key
that it creates itself. Every peer and every snapshot has that key, in the
sealed document.`,
		Example: "  controld encryption status\n  controld encryption rotate",
	}
	c.AddCommand(encryptionStatusCommand(), encryptionRotateCommand())
	return c
}

func encryptionStatusCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "status",
		Short: "Show the keys and how many Secrets each one encrypts",
		Long: `Count the Secrets and application records in the store by the key that encrypts
them. The exit code is 2 if there is a problem that needs an operator.`,
		Example: "  controld encryption status -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			status, err := securityapi.NewClient(admin).SecretEncryption(c.Context())
			if err != nil {
				return err
			}
			err = cli.Print(c, status, func(w io.Writer) error { return printSecretEncryption(w, status) })
			if err == nil && status.Problem != "" {
				return cli.Exit(cli.ExitDegraded, errors.New(status.Problem))
			}
			return err
		},
	})
	return c
}

func printSecretEncryption(out io.Writer, status securityapi.SecretEncryption) error {
	table := cli.NewTable(out)
	printf := func(format string, a ...any) { _, _ = fmt.Fprintf(table, format, a...) } // Flush reports errors
	printf("KEY\tCREATED\tOBJECTS\tSTATE\n")
	for i, key := range status.Keys {
		state := "current"
		if i > 0 {
			state = "old; removed when the store's history no longer needs it"
		}
		printf("%s\t%s\t%d\t%s\n", key.Name, key.Created.Format(time.DateOnly), status.Counts.ByClusterKey[key.Name], state)
	}
	operatorKeys := status.Counts.ByProviderKey
	for _, key := range slices.Sorted(maps.Keys(operatorKeys)) {
		printf("%s\t-\t%d\tfrom encryptionConfig\n", key, operatorKeys[key])
	}
	if status.Counts.Unencrypted > 0 {
		printf("none\t-\t%d\tnot encrypted\n", status.Counts.Unencrypted)
	}
	switch {
	case status.Pending > 0:
		printf("\nObjects left to rewrite with the current key: %d\n", status.Pending)
	case len(status.Keys) == 0 && status.Problem == "":
		printf("\nThe cluster has no encryption key of its own. `controld harden` creates one.\n")
	}
	return table.Flush()
}

func encryptionRotateCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "rotate",
		Short: "Replace the key and rewrite all Secrets, without downtime",
		Long: `Create a new key, and wait until all Secrets and application records are
rewritten with it. The cluster removes the old key about ten minutes later, when
the store's history no longer needs it. Earlier snapshots contain their own keys.

The rotation continues if this command is interrupted or the leader changes.
Keys in encryptionConfig, and the Secrets that they encrypt, are not changed.`,
		Example: "  controld encryption rotate",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			out := c.OutOrStdout()
			var started bool
			rotate := func(ctx context.Context) (err error) {
				started, err = securityapi.NewClient(admin).RotateEncryptionKey(ctx)
				return err
			}
			plan := cli.Plan{Effects: "This creates a new encryption key, rewrites all Secrets with it, and then removes the old key."}
			if sent, err := confirmAndSend(c, plan, rotate); !sent {
				return err
			}
			if !started {
				_, _ = fmt.Fprintln(out, "A rotation is in progress already, so no further key was created.")
			}
			if err := awaitSecretsEncrypted(c.Context(), out); err != nil {
				return err
			}
			_, err := fmt.Fprintln(out, "The old key is removed in about ten minutes; `controld encryption status` lists it until then.")
			return err
		},
	})
}

// awaitSecretsEncrypted prints the progress until the leader has rewritten all Secrets with the current key.
func awaitSecretsEncrypted(ctx context.Context, out io.Writer) error {
	return awaitRewrite(ctx, out, securityapi.NewClient(admin).SecretEncryption, time.Second, securityapi.RewriteStallTimeout)
}

func awaitRewrite(ctx context.Context, out io.Writer, getStatus func(context.Context) (securityapi.SecretEncryption, error), interval, stallTimeout time.Duration) error {
	status, err := securityapi.AwaitRewrite(ctx, getStatus, interval, stallTimeout, cli.Watch(out, 0).Show)
	if err != nil {
		return err
	}
	return printRewriteResult(out, status)
}

func printRewriteResult(out io.Writer, status securityapi.SecretEncryption) error {
	exception := ""
	if len(status.Counts.ByProvider) > 0 {
		exception = ", except those that encryptionConfig encrypts, which were not changed"
	}
	_, err := fmt.Fprintf(out, "All Secrets are encrypted with the key %s%s.\n", status.Keys[0].Name, exception)
	return err
}
