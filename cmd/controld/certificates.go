package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func certificatesCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "certificates",
		Short: "List CAs and certificates with their expiry dates",
		Long: `List the cluster's certificate authorities (CAs) and the certificates of all
peers and nodes, with their expiry dates and the component that renews each.`,
		Example: "  controld certificates",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			all, err := securityapi.NewClient(admin).Certificates(c.Context())
			if err != nil {
				return err
			}
			if err := cli.Print(c, all, func(w io.Writer) error { return printCertificates(w, all) }); err != nil {
				return err
			}
			if all.NodesError != "" {
				return fmt.Errorf("cannot list the certificates of nodes: %s", all.NodesError)
			}
			return nil
		},
	})
	cli.AddExplicitForm(c, "status", "  controld certificates status -o json")
	c.AddCommand(rotateCommand(), retireCommand(), csrCommand(), importCertificateCommand(), apiNamesCommand())
	return c
}

func rotateCommand() *cobra.Command {
	var query securityapi.RotationQuery
	c := cli.Disruptive(&cobra.Command{
		Use:   "rotate",
		Short: "Rotate the CAs without downtime",
		Long: `Create a new generation of the cluster's CAs and of the ServiceAccount signing
key. Peers and nodes renew their certificates automatically. Certificates from
the old CAs stay valid until those CAs are retired. Repeating the command within
an hour does not start a second rotation.

The cluster also rotates its CAs automatically, two years before they expire.
A cluster under a site CA does not: use the csr and import commands instead.`,
		Example: "  controld certificates rotate",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			rotate := func(ctx context.Context) error { return hostapi.Do(ctx, admin, securityapi.RotateCAsRoute, query) }
			plan := cli.Plan{Effects: "This creates new CAs and a new ServiceAccount signing key, unless a rotation began within the last hour. Every host renews its certificates."}
			if query.SelfSigned {
				plan.Effects += " Clients that trust only the site's root can no longer connect."
			}
			before, _ := securityapi.NewClient(admin).Certificates(c.Context()) // The rotation reports an unavailable peer.
			if sent, err := confirmAndSend(c, plan, rotate); !sent {
				return err
			}
			all, err := securityapi.NewClient(admin).Certificates(c.Context())
			if err != nil {
				c.PrintErrf("warning: the rotation was accepted, but its result cannot be read (%v): check it with `controld certificates`\n", err)
				return nil
			}
			if len(before.Authorities) > 0 && before.Authorities[0].Generation == all.Authorities[0].Generation {
				c.PrintErrln("warning: no new keys were created, because a rotation began within the last hour: to replace its keys now, run `controld certificates retire` and rotate again")
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "CA generation %d now issues all certificates. Peers and nodes renew theirs automatically\nwithin an hour; `controld certificates` shows the progress. Existing copies of kubeconfigs\nkeep working until their certificates expire.\n", all.Authorities[0].Generation)
			return err
		},
	})
	c.Flags().BoolVar(&query.SelfSigned, "self-signed", false, "leave the site's PKI: clients that trust only the site's root can no longer connect")
	addTokenAlgorithmFlag(c, &query.TokenAlgorithm)
	return c
}

func addTokenAlgorithmFlag(c *cobra.Command, algorithm *string) {
	c.Flags().StringVar(algorithm, "service-account-algorithm", "", "signature algorithm of the new ServiceAccount key: ES256 or RS256 (default: that of the current key)")
	cli.CompleteFlag(c, "service-account-algorithm", cli.Values("ES256", "RS256"))
}

func retireCommand() *cobra.Command {
	c := cli.Disruptive(&cobra.Command{
		Use:   "retire",
		Short: "Stop trusting the CAs from before the last rotation",
		Long: `Stop trusting all CAs except the newest generation, for example after a key has
leaked. The command fails while a peer or node still uses a certificate from an
old CA.

Old CAs are also retired automatically after 13 months, when all their
certificates have expired.`,
		Example: "  controld certificates retire --yes",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			const effect = "kubeconfigs and token Secrets that were created before the last rotation will stop working"
			plan := cli.Plan{
				Effects:    "This retires the old CAs, so " + effect + ".",
				Unattended: cli.Refuse(effect + ": create new ones, then run this with --yes"),
			}
			if sent, err := confirmAndSend(c, plan, securityapi.NewClient(admin).RetireAuthorities); !sent {
				return err
			}
			_, err := fmt.Fprintln(c.OutOrStdout(), "Only the newest CAs are trusted now.")
			return err
		},
	})
	return c
}

func printCertificates(out io.Writer, all securityapi.AllCertificates) error {
	t := cli.NewTable(out)
	date := func(d time.Time) string { return d.UTC().Format(time.DateOnly) }
	fmt.Fprintln(t, "OF\tCERTIFICATE\tENDS\tSIGNED BY\tRENEWED BY")
	for i, a := range all.Authorities {
		by := "controld, two years before it expires"
		if i > 0 {
			by = "not renewed: replaced, and retired once unused"
		} else if len(all.SiteChain) > 0 {
			by = "you: controld certificates csr"
		}
		fmt.Fprintf(t, "cluster\tauthorities, generation %d\t%s\tthemselves\t%s\n", a.Generation, date(a.Ends), by)
	}
	for _, c := range all.SiteChain {
		fmt.Fprintf(t, "site\t%s\t%s\t%s\tyou: controld certificates import\n", c.Subject, date(c.Ends), c.Issuer)
	}
	list := func(kind, by string, cs []securityapi.Certificates) {
		for _, c := range cs {
			for _, x := range c.Certificates {
				fmt.Fprintf(t, "%s %s\t%s\t%s\tgeneration %d\t%s\n", kind, c.Name, x.Name, date(x.Ends), x.Generation, by)
			}
			if c.Certificates == nil {
				fmt.Fprintf(t, "%s %s\tunknown: it has not reported its certificates\t\t\t\n", kind, c.Name)
			}
		}
	}
	list("peer", "controld there", all.Peers)
	list("node", "noded there", all.Nodes)
	if err := t.Flush(); err != nil {
		return err
	}
	if all.CSRPending {
		fmt.Fprintln(out, "\nA CSR for the next cluster CA is pending: `controld certificates import` installs its certificate.")
	}
	return nil
}
