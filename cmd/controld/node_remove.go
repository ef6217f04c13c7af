package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

func nodeRemoveCommand() *cobra.Command {
	c := cli.Disruptive(&cobra.Command{
		Use:   "remove NAME",
		Short: "Revoke a node's certificates and remove it from the cluster",
		Long: `Revoke all certificates of a node, and delete its Node and its pods. Unlike after
"kubectl delete node", the host cannot register again or renew its certificate.
The name can then join only with a token from "controld token --node-name NAME".

This stops no container, so drain and reset the host first, or power it off. The
exit code is 2 if a host may still accept the certificates.`,
		Example:           "  controld node remove host4",
		ValidArgsFunction: cli.Positional(completeNodes),
		Args:              cobra.ExactArgs(1),
		RunE:              func(c *cobra.Command, args []string) error { return removeNode(c, args[0]) },
	})
	cli.AddOutputFlag(c)
	return c
}

func removeNode(c *cobra.Command, name string) error {
	effects := "This revokes the certificates of node " + name + ", and deletes its Node and its pods. " +
		"If the host is running, its containers keep running beside their replacements."
	result, sent, err := confirmAndRevoke(c, securityapi.RemoveNodeRoute, name, effects, printRemovalNotes)
	if !sent {
		return err
	}
	err = cli.Print(c, result, func(w io.Writer) error {
		fmt.Fprintf(w, "Node %s is removed, and its certificates are revoked.\n", name)
		warnOfJoinTokens(c.Context(), w)
		return printRemovalNotes(w, result)
	})
	if err != nil {
		return err
	}
	return revocationGapsError(result.Revoked)
}

func printRemovalNotes(w io.Writer, result securityapi.RemovedNode) error {
	if !result.Known {
		fmt.Fprintln(w, "There is no Node and no recorded certificate with this name, so check its spelling.")
	}
	if result.Peer != "" {
		fmt.Fprintf(w, "The host is still the peer %s, which has the CA keys: see `controld member remove`.\n", result.Peer)
	}
	_, err := fmt.Fprintf(w, "Pods on the node: %d. If the host is not trusted, replace the Secrets that its pods have used.\n", result.Pods)
	return err
}

// warnOfJoinTokens also warns if it cannot list the tokens.
func warnOfJoinTokens(ctx context.Context, w io.Writer) {
	tokens, err := membershipapi.NewClient(admin).Tokens(ctx)
	if err != nil || slices.ContainsFunc(tokens, func(t membershipapi.TokenInfo) bool { return !t.Used && t.NodeName == "" }) {
		fmt.Fprintln(w, "With a valid join token, the host could join under another name: see `controld token list` and `controld token delete`.")
	}
}
