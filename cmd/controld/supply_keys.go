package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
)

func supplyKeysCommand(f *flags) *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "keys",
		Short: "List the signing keys that this peer trusts or has revoked",
		Long: `List this peer's trusted and revoked signing keys for the supply. Each peer has
its own trusted keys, and all share the revocations. Tripod's packages need a
key of the scope tripod, and the base system's need one of the scope system or
tripod.

The exit code is 2 if a key file or the cluster's revocations cannot be read.`,
		Example: "  controld supply keys",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			revoked, clusterErr := clusterRevocations(c.Context())
			keys, fileErr := signingkeys.Store{RevokedInCluster: revoked}.ListWithRevoked()
			if fileErr != nil && len(keys) == 0 {
				return fmt.Errorf("%w: run this command as root", fileErr)
			}
			err := cli.Print(c, append([]signingkeys.Key{}, keys...), func(w io.Writer) error {
				t := cli.NewTable(w, "NAME", "SCOPE", "FINGERPRINT", "STATE")
				for _, k := range keys {
					state := "trusted"
					if k.Revoked {
						state = "revoked"
					}
					fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", k.Name, cmp.Or(k.Scope, "-"), k.Fingerprint, state)
				}
				return t.Flush()
			})
			switch {
			case err != nil:
				return err
			case fileErr != nil:
				return cli.Exit(cli.ExitDegraded, fileErr)
			case clusterErr != nil && f.mayBePeer():
				return cli.Exit(cli.ExitDegraded, fmt.Errorf("another peer may have revoked one of these keys: %v", clusterErr))
			}
			return nil
		},
	})
	c.AddCommand(supplyKeysAddCommand(), supplyKeysRemoveCommand(f), supplyKeysReplaceCommand(f))
	return c
}

func supplyKeysAddCommand() *cobra.Command {
	var scope string
	var undoRevocation bool
	c := cli.Changing(&cobra.Command{
		Use:   "add FILE",
		Short: "Trust a signing key on this peer",
		Long: `Trust the OpenPGP public keys in FILE on this peer, or change their scope. The
keys are listed under the file's name. A private key is refused, and so is a
revoked key unless you pass --undo-revocation.`,
		Example: `  controld supply keys add site.key.gpg
  controld supply keys add --scope system os-mirror.asc`,
		ValidArgsFunction: cli.Files,
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			keys := hostSigningKeys(c.Context())
			add := keys.Add
			if undoRevocation {
				add = keys.Reinstate
			}
			added, err := add(args[0], supply.KeyScope(scope))
			printAddedKeys(c.OutOrStdout(), added)
			return err
		},
	})
	c.Flags().StringVar(&scope, "scope", string(supply.ApplicationScope), "what the key may supply: application, system or tripod")
	cli.CompleteFlag(c, "scope", cli.Values("application", "system", "tripod"))
	c.Flags().BoolVar(&undoRevocation, "undo-revocation", false, "trust a revoked key again on this peer")
	return c
}

func supplyKeysRemoveCommand(f *flags) *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "remove KEY",
		Short: "Revoke a signing key in the whole cluster",
		Long: `Revoke the key with the given name or fingerprint, even if a package installs
it. All peers refuse it from then on. The items that it signed stay in the
supply.

The exit code is 2 if the revocation holds only on this peer so far.`,
		Example:           "  controld supply keys remove site.key",
		ValidArgsFunction: cli.Positional(completeSigningKeys),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			plan := cli.Plan{
				Effects: "All peers will refuse bundles that are signed with the key " + args[0] + ".",
				Preview: func(io.Writer) error {
					_, err := signingkeys.Store{DryRun: true}.Revoke(args[0])
					return err
				},
			}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			old, err := signingkeys.Store{}.Revoke(args[0])
			if err != nil {
				return err
			}
			return storeRevocation(c, f, old)
		},
	})
}

func supplyKeysReplaceCommand(f *flags) *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "replace KEY FILE",
		Short: "Replace a signing key on this peer",
		Long: `Trust the public key in FILE with the scope of KEY, and revoke KEY, which is a
name or a fingerprint. Run this on every peer. The items that the old key signed
stay in the supply.

The exit code is 2 if the revocation holds only on this peer so far.`,
		Example:           "  controld supply keys replace tripod-archive-keyring tripod-2027.gpg",
		ValidArgsFunction: cli.Positional(completeSigningKeys, cli.Files),
		Args:              cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			plan := cli.Plan{
				Effects: fmt.Sprintf("This peer will trust the key in %s, and all peers will refuse the key %s.", args[1], args[0]),
				Preview: func(io.Writer) error {
					keys := hostSigningKeys(c.Context())
					keys.DryRun = true
					_, _, err := keys.Replace(args[0], args[1])
					return err
				},
			}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			old, added, err := hostSigningKeys(c.Context()).Replace(args[0], args[1])
			printAddedKeys(c.OutOrStdout(), added)
			if err != nil {
				return err
			}
			return storeRevocation(c, f, old)
		},
	})
}

func printAddedKeys(w io.Writer, keys []signingkeys.Key) {
	for _, k := range keys {
		fmt.Fprintf(w, "this peer trusts %s with the scope %s\n", k.Signer, k.Scope)
	}
}

// hostSigningKeys returns this host's keys with the cluster's revocations. The keys can also be managed while controld is
// down, when nothing can be added to the supply.
func hostSigningKeys(ctx context.Context) signingkeys.Store {
	revoked, _ := clusterRevocations(ctx) // The peer applies them in any case when something is added.
	return signingkeys.Store{RevokedInCluster: revoked}
}

// clusterRevocations returns the fingerprints of the revoked keys. With an error, some may be missing.
func clusterRevocations(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	client, err := supplyClient(ctx)
	if err != nil {
		return nil, err
	}
	status, err := client.BlobStoreStatus(ctx)
	if err != nil {
		return nil, err
	}
	if status.Error != "" {
		return status.SigningKeys.Revoked, errors.New(status.Error)
	}
	return status.SigningKeys.Revoked, nil
}

// mayBePeer is false on a host that has not joined a cluster, where there is no other peer to hear from or to tell.
func (f *flags) mayBePeer() bool {
	cfg, err := f.load()
	if err != nil {
		return true
	}
	_, err = peer.ReadIdentity(cfg.StateDir)
	return !errors.Is(err, peer.NoIdentity)
}

// storeRevocation passes a revocation on to the cluster, and prints where it holds.
func storeRevocation(c *cobra.Command, f *flags, k signingkeys.Key) error {
	_, _ = fmt.Fprintf(c.OutOrStdout(), "this peer no longer trusts %s\n", k.Signer)
	if !f.mayBePeer() {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Context(), 30*time.Second)
	defer cancel()
	if err := localSupply().StoreRevocations(ctx); err != nil {
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("the other peers trust the key until this peer runs with a quorum: %v", err))
	}
	_, err := fmt.Fprintln(c.OutOrStdout(), "The revocation is stored in the cluster. `controld supply list` marks the items that the key signed.")
	return err
}

// formatProvenance names an item's signer with the last 16 digits of its fingerprint.
func formatProvenance(p supply.Provenance) string {
	switch fingerprint := p.Signer.Fingerprint; {
	case fingerprint != "":
		return fmt.Sprintf("%s (%s)", p.Signer.Name, fingerprint[max(0, len(fingerprint)-16):])
	case p.Unsigned:
		return "unsigned"
	}
	return "unknown"
}
