package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

func recoveryKeyCommand() *cobra.Command {
	var path string
	c := cli.Disruptive(&cobra.Command{
		Use:   "recovery-key",
		Short: "Create a new recovery key and print it once",
		Long: `Create a recovery key. With it, a snapshot can restore the whole cluster on a
new host, including the CAs and encryption keys. The key is printed once, or
written to --recovery-key-file, and the cluster does not store it. If that file
already holds the cluster's key, nothing changes.

The new key works for snapshots taken from now on. Older snapshots need the
previous key.`,
		Example: `  controld recovery-key
  controld recovery-key --recovery-key-file recovery.key -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			file, err := openRecoveryKeyFile(path)
			if err != nil {
				return err
			}
			plan := cli.Plan{Preview: func(out io.Writer) error { return previewRecoveryKey(c.Context(), out, file) }}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			var result changeResult
			if err := setRecoveryKey(c.Context(), localRecoveryKeyStore(), file, replaceExistingKey, &result); err != nil {
				return err
			}
			if !result.Changed {
				fmt.Fprintln(cli.ProgressWriter(c), "The key was not replaced, because the file exists. To create a new key, name a new file.")
			}
			return cli.Print(c, result, func(w io.Writer) error { return printRecoveryKey(w, result) })
		},
	})
	c.Flags().StringVar(&path, "recovery-key-file", "", recoveryKeyFileUsage)
	cli.AddOutputFlag(c)
	return c
}

// recoveryKeyStore is what setRecoveryKey needs from the local peer.
type recoveryKeyStore interface {
	Status(context.Context) (peer.Status, error)
	SetRecoveryKey(ctx context.Context, key securityapi.RecoveryKeyRequest) error
}

func localRecoveryKeyStore() recoveryKeyStore {
	return struct {
		*peer.Admin
		securityapi.Client
	}{admin, securityapi.NewClient(admin)}
}

// existingKeyPolicy says what happens if the cluster has a recovery key already.
type existingKeyPolicy int

const (
	keepExistingKey existingKeyPolicy = iota
	replaceExistingKey
)

// setRecoveryKey gives the cluster a recovery key and adds it to result. A file is written before the cluster stores the
// public half, so that an interruption cannot lose the key. A key for printing is returned only afterwards, so that the
// operator never sees a key that decrypts nothing.
func setRecoveryKey(ctx context.Context, cluster recoveryKeyStore, file recoveryKeyFile, policy existingKeyPolicy, result *changeResult) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // so that init still gets to print the join commands
	defer cancel()
	if policy == keepExistingKey || file.path != "" {
		current, err := currentRecoveryKey(ctx, cluster, file)
		switch {
		case err != nil:
			return err
		case current.RecoveryKeys == 0:
		case file.recipient.Public != "":
			result.RecoveryKeyFile = file.path
			return nil
		case policy == keepExistingKey:
			return nil
		}
	}
	toPrint, recipient, err := prepareRecoveryKey(file)
	if err != nil {
		return err
	}
	if err := cluster.SetRecoveryKey(ctx, securityapi.RecoveryKeyRequest{Public: recipient.Public, AuthenticationKey: recipient.AuthenticationKey}); err != nil {
		return err
	}
	result.Changed, result.RecoveryKey, result.RecoveryKeyFile = true, toPrint, file.path
	return nil
}

func previewRecoveryKey(ctx context.Context, out io.Writer, file recoveryKeyFile) error {
	current, err := currentRecoveryKey(ctx, localRecoveryKeyStore(), file)
	switch {
	case err != nil && file.path == "": // Without a file, the change does not depend on the status.
		return cli.PreviewUnavailable(err)
	case err != nil:
	case current.RecoveryKeys == 0:
		fmt.Fprintln(out, "This gives the cluster its first recovery key.")
	case file.recipient.Public != "":
		fmt.Fprintln(out, "The file holds the cluster's recovery key, so the key stays the same.")
	default:
		fmt.Fprintln(out, "This replaces the recovery key. The current key will not open new snapshots.")
	}
	return err
}

// currentRecoveryKey fails if the file holds another key, which may have been replaced after a leak.
func currentRecoveryKey(ctx context.Context, cluster recoveryKeyStore, file recoveryKeyFile) (peer.AuthoritiesStatus, error) {
	status, err := cluster.Status(ctx)
	switch {
	case err != nil:
	case !status.Ready: // its store may still be empty
		err = fmt.Errorf("this peer is waiting for %s: run this again when it serves", status.Waiting)
	case status.Authorities.Problem != "":
		err = errors.New(status.Authorities.Problem)
	case status.Authorities.RecoveryKeys > 0 && file.recipient.Public != "" && file.recipient.Public != status.Authorities.RecoveryPublicKey:
		err = fmt.Errorf("%s holds a key that is not the cluster's current recovery key: keep it for older snapshots, and name another file", file.path)
	}
	return status.Authorities, err
}

// prepareRecoveryKey takes the key in an existing file, or generates one. It returns the secret only if there is no file.
func prepareRecoveryKey(file recoveryKeyFile) (secret string, recipient seal.RecoveryRecipient, err error) {
	if file.recipient.Public != "" {
		return "", file.recipient, nil
	}
	if secret, _, err = seal.NewRecoveryKey(); err != nil {
		return "", recipient, err
	}
	if recipient, err = seal.ParseRecoveryRecipient(secret); err != nil || file.path == "" {
		return secret, recipient, err
	}
	return "", recipient, file.write(secret)
}

func printRecoveryKey(w io.Writer, result changeResult) (err error) {
	switch {
	case result.RecoveryKey != "":
		_, err = fmt.Fprintf(w, "The recovery key is shown only once. Store it away from the hosts, on paper or in a safe.\nWith it, any snapshot taken from now on can restore the whole cluster on a new host:\n\n  %s\n\n", result.RecoveryKey)
	case result.RecoveryKeyFile != "":
		_, err = fmt.Fprintf(w, "The recovery key is in %s. Move that file to a safe place away from the hosts.\n\n", result.RecoveryKeyFile)
	}
	return err
}
