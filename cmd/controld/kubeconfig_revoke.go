package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func revokeAdminCommand(f *flags) *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "revoke-admin",
		Short: "Revoke all admin kubeconfigs and issue a new one",
		Long: `Revoke every admin kubeconfig of a hardened cluster, including all copies, and
write a new certificate to /etc/controld/admin.kubeconfig. The other peers update
their own files. The cluster must have a quorum.

This does not revoke certificates that were created with --user, or those in the
group system:masters: the break-glass kubeconfigs, and admin kubeconfigs from
before the cluster was hardened. To invalidate those, rotate and retire the CAs.`,
		Example: "  controld kubeconfig revoke-admin",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			p, err := kubeconfig.Open(cfg)
			if err != nil {
				return err
			}
			revoke := func(ctx context.Context) error {
				return hostapi.Do(ctx, admin, admincredential.RevokeRoute, hostapi.None{})
			}
			plan := cli.Plan{Effects: "Every copy of the admin kubeconfig stops working, and the peers get new ones."}
			if sent, err := confirmAndSend(c, plan, revoke); !sent {
				return err
			}
			if _, err = os.Stat(peer.AdminKubeconfig); err == nil {
				_, err = p.RefreshAdmin(peer.AdminKubeconfig, time.Now())
			} else {
				err = p.WriteAdmin(peer.AdminKubeconfig, time.Now())
			}
			if err != nil {
				return fmt.Errorf("the admin kubeconfigs are revoked, but this peer's files were not updated: %w: create a new kubeconfig with `controld kubeconfig -o FILE`", err)
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "The admin kubeconfigs are revoked. %s has a new certificate.\nCertificates in the group system:masters remain valid.\n", peer.AdminKubeconfig)
			return err
		},
	})
}
