package main

import (
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func tokenGenerateCommand() *cobra.Command {
	var role string
	c := cli.Reporting(&cobra.Command{
		Use:   "generate --role peer|node",
		Short: "Generate a pre-shared join token without a cluster",
		Long: "Print a random join token. This needs neither a cluster nor root. The token\n" +
			"becomes valid when you pass it to `controld init --token-file`. A peer token\n" +
			"works for one host, so generate one for each peer.",
		Example:           "  controld token generate --role node",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if pki.Role(role) != pki.RolePeer && pki.Role(role) != pki.RoleNode {
				return fmt.Errorf("--role must be peer or node, not %q", role)
			}
			token, err := pki.NewToken(pki.Role(role), "")
			if err != nil {
				return err
			}
			word := jointoken.Preshared(token)
			return cli.Print(c, map[string]string{"word": word}, cli.Text("%s\n", word))
		},
	})
	c.Flags().StringVar(&role, "role", "", "role of the joining hosts: peer or node")
	cli.CompleteFlag(c, "role", cli.Values("peer", "node"))
	return c
}

// readPresharedTokens reads and validates the files of `controld init --token-file`.
func readPresharedTokens(files []string, stdin io.Reader) ([]string, error) {
	var all []string
	var seen []pki.Token
	for _, file := range files {
		words, err := jointoken.ReadFile(file, stdin)
		if err != nil {
			return nil, err
		}
		for _, word := range words {
			token, err := jointoken.ParsePreshared(word)
			if err != nil {
				return nil, fmt.Errorf("--token-file %s: %w", file, err)
			}
			// IDs are not secret, so a shared secret would let a worker derive the peer token.
			if slices.ContainsFunc(seen, func(other pki.Token) bool { return other.ID == token.ID || other.Secret == token.Secret }) {
				return nil, fmt.Errorf("the %s has the same ID or secret as another token: create each token with `controld token generate`", token)
			}
			all, seen = append(all, word), append(seen, token)
		}
	}
	return all, nil
}
