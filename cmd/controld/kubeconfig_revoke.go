package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func revokeUserCommand(f *flags) *cobra.Command {
	c := cli.Disruptive(&cobra.Command{
		Use:   "revoke USER",
		Short: "Revoke all certificates of a user",
		Long: `Revoke every client certificate of a user, including those that are not in
"controld kubeconfig list", and close the user's connections. The user can get a
new certificate afterwards. Tokens and role bindings do not change.

The cluster must have a quorum. The exit code is 2 if a host may still accept
the certificates.`,
		Example:           "  controld kubeconfig revoke alice",
		ValidArgsFunction: cli.Positional(cli.Names(listUserCredentials, func(c securityapi.Credential) string { return c.User })),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == kubeconfig.AdminUser {
				return revokeAdmin(c, f)
			}
			return revokeUser(c, args[0])
		},
	})
	cli.AddOutputFlag(c)
	return c
}

func revokeAdminCommand(f *flags) *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "revoke-admin",
		Short: "Revoke all admin kubeconfigs and issue a new one",
		Long: `Revoke every certificate of the user admin in a hardened cluster, including those
from before it was hardened, and write a new one to
/etc/controld/admin.kubeconfig. The other peers update their own files. The
break-glass kubeconfigs stay valid. This is the same as "revoke admin".`,
		Example: "  controld kubeconfig revoke-admin",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return revokeAdmin(c, f) },
	})
}

// confirmAndRevoke sends a revocation once it is confirmed, and reports whether it was made. The preview has the notes
// on the result of a dry run.
func confirmAndRevoke[Result any](
	c *cobra.Command, route hostapi.Route[securityapi.RevokeRequest, Result], name, effects string, notes func(io.Writer, Result) error,
) (result Result, sent bool, err error) {
	request := securityapi.RevokeRequest{Name: name}
	preview := func(io.Writer) error {
		expected, err := hostapi.Call(hostapi.WithDryRun(c.Context()), admin, route, request)
		if err != nil {
			return err
		}
		return cli.PrintPreview(c, expected, func(w io.Writer) error { return notes(w, expected) })
	}
	if proceed, err := cli.Confirm(c, cli.Plan{Effects: effects, Preview: preview}); !proceed {
		return result, false, err
	}
	result, err = hostapi.Call(c.Context(), admin, route, request)
	return result, err == nil, err
}

func revokeUser(c *cobra.Command, user string) error {
	effects := fmt.Sprintf("Every certificate of the user %q stops working, and their open sessions end.", user)
	result, sent, err := confirmAndRevoke(c, securityapi.RevokeUserRoute, user, effects, printRevocationNotes)
	if !sent {
		return err
	}
	err = cli.Print(c, result, func(w io.Writer) error {
		fmt.Fprintf(w, "All certificates of the user %q are revoked.\n", user)
		fmt.Fprintln(w, "ServiceAccount tokens that the user has created or read stay valid until you delete their ServiceAccounts. "+
			"`kubectl tripod audit --user NAME` shows what the user has done.")
		return printRevocationNotes(w, result)
	})
	if err != nil {
		return err
	}
	return revocationGapsError(result)
}

func printRevocationNotes(w io.Writer, result securityapi.Revoked) (err error) {
	switch {
	case !result.Known:
		_, err = fmt.Fprintln(w, "No certificate is recorded under this name, so check its spelling: see `controld kubeconfig list`. "+
			"The revocation also covers certificates from 0.2.0, which are recorded only when they are used.")
	case result.LogsIn:
		_, err = fmt.Fprintln(w, "The user can log in again until you disable the account in the directory.")
	}
	return err
}

// revocationGapsError returns nil if all hosts enforce a revocation.
func revocationGapsError(result securityapi.Revoked) error {
	if len(result.Gaps) == 0 {
		return nil
	}
	return cli.Exit(cli.ExitDegraded, errors.New("the revocation is stored, but is not in effect everywhere:\n  "+strings.Join(result.Gaps, "\n  ")))
}

func revokeAdmin(c *cobra.Command, f *flags) error {
	cfg, err := f.load()
	if err != nil {
		return err
	}
	p, err := kubeconfig.Open(cfg)
	if err != nil {
		return err
	}
	const effects = "Every copy of the admin kubeconfig stops working, and the peers get new ones."
	result, sent, err := confirmAndRevoke(c, securityapi.RevokeUserRoute, kubeconfig.AdminUser, effects, printRevocationNotes)
	if !sent {
		return err
	}
	if err := reissueAdminKubeconfig(c.Context(), p); err != nil {
		return fmt.Errorf("the admin kubeconfigs are revoked, but this peer's files were not updated: %w: create a new kubeconfig with `controld kubeconfig -o FILE`", err)
	}
	err = cli.Print(c, result, cli.Text("The admin kubeconfigs are revoked. %s has a new certificate.\nThe break-glass kubeconfigs remain valid.\n", peer.AdminKubeconfig))
	if err != nil {
		return err
	}
	if c.Name() == "revoke-admin" { // Scripts rely on its exit code 0 while a peer is down.
		for _, gap := range result.Gaps {
			c.PrintErrln("warning: " + gap)
		}
		return nil
	}
	return revocationGapsError(result)
}

func reissueAdminKubeconfig(ctx context.Context, p *kubeconfig.Peer) error {
	if err := hostapi.Do(ctx, admin, admincredential.SyncRoute, hostapi.None{}); err != nil {
		return err
	}
	if _, err := os.Stat(peer.AdminKubeconfig); err != nil {
		return p.WriteAdmin(peer.AdminKubeconfig, time.Now())
	}
	_, err := p.RefreshAdmin(peer.AdminKubeconfig, time.Now())
	return err
}
