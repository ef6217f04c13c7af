package main

import (
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/internal/signingkeys"
	"github.com/tripod-cluster/tripod/supply"
)

func supplyKeysCommand() *cobra.Command {
	var output string
	c := &cobra.Command{
		Use:   "keys",
		Short: "List the signing keys that this peer trusts or has revoked",
		Long: `List this peer's trusted and revoked signing keys for the supply. Each peer has
its own list. In a hardened cluster, Tripod's packages need a key of the scope
tripod, and the base system's need one of the scope system or tripod.`,
		Example: "  controld supply keys",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			keys, err := signingkeys.Store{}.ListWithRevoked()
			if err != nil && len(keys) == 0 {
				return fmt.Errorf("%w: run this command as root", err)
			}
			if err != nil {
				c.PrintErrln("warning:", err)
			}
			return printer(c, output, append([]signingkeys.Key{}, keys...), func(w io.Writer) error {
				t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
				fmt.Fprintln(t, "NAME\tSCOPE\tFINGERPRINT\tSTATE")
				for _, k := range keys {
					state := "trusted"
					if k.Revoked {
						state = "revoked"
					}
					fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", k.Name, cmp.Or(k.Scope, "-"), k.Fingerprint, state)
				}
				return t.Flush()
			})
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "", "output format: json (default: text)")
	c.AddCommand(supplyKeysAddCommand(), supplyKeysRemoveCommand(), supplyKeysReplaceCommand())
	return c
}

func supplyKeysAddCommand() *cobra.Command {
	var scope string
	var undoRevocation bool
	c := &cobra.Command{
		Use:   "add FILE",
		Short: "Trust a signing key on this peer",
		Long: `Trust the OpenPGP public keys in FILE on this peer, or change their scope. The
keys are listed under the file's name. A private key is refused, and so is a
revoked key unless you pass --undo-revocation.`,
		Example: `  controld supply keys add site.key.gpg
  controld supply keys add --scope system os-mirror.asc`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			add := signingkeys.Store{}.Add
			if undoRevocation {
				add = signingkeys.Store{}.Reinstate
			}
			added, err := add(args[0], supply.KeyScope(scope))
			printAddedKeys(c.OutOrStdout(), added)
			return err
		},
	}
	c.Flags().StringVar(&scope, "scope", string(supply.ApplicationScope), "what the key may supply: application, system or tripod")
	c.Flags().BoolVar(&undoRevocation, "undo-revocation", false, "trust the key again if it is revoked")
	return c
}

func supplyKeysRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "remove KEY",
		Short: "Stop trusting a signing key on this peer",
		Long: `Revoke the key with the given name or fingerprint, even if a package installs
it. Run this on every peer. The items that the key signed stay in the supply.`,
		Example: "  controld supply keys remove site.key",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			old, err := signingkeys.Store{}.Revoke(args[0])
			if err == nil {
				printRevokedKey(c.OutOrStdout(), old)
			}
			return err
		},
	}
}

func supplyKeysReplaceCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "replace KEY FILE",
		Short: "Replace a signing key on this peer",
		Long: `Trust the public key in FILE with the scope of KEY, and revoke KEY, which is a
name or a fingerprint. Run this on every peer. The items that the old key signed
stay in the supply.`,
		Example: "  controld supply keys replace tripod-archive-keyring tripod-2027.gpg",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			old, added, err := signingkeys.Store{}.Replace(args[0], args[1])
			printAddedKeys(c.OutOrStdout(), added)
			if err == nil {
				printRevokedKey(c.OutOrStdout(), old)
			}
			return err
		},
	}
}

func printAddedKeys(w io.Writer, keys []signingkeys.Key) {
	for _, k := range keys {
		fmt.Fprintf(w, "this peer trusts %s with the scope %s\n", k.Signer, k.Scope)
	}
}

func printRevokedKey(w io.Writer, k signingkeys.Key) {
	fmt.Fprintf(w, "this peer no longer trusts %s\nRepeat this on the other peers. `controld supply list` marks the items that the key signed.\n", k.Signer)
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
