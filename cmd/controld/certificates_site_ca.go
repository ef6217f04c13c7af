package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const caSubjectUsage = `subject of the CSR, such as "/O=Example/CN=Cluster CA"; the CA generation is appended to the common name (default: the current subject under a site CA, otherwise /CN=tripod-ca)`

const caKeyTypeUsage = "key type of the CSR: ecdsa-p256, ecdsa-p384, rsa-2048, rsa-3072 or rsa-4096 (default: that of the current cluster CA, otherwise ecdsa-p256)"

var completeCAKeyTypes = cli.Values("ecdsa-p256", "ecdsa-p384", "rsa-2048", "rsa-3072", "rsa-4096")

func csrCommand() *cobra.Command {
	var options securityapi.CSROptions
	var output string
	var cancel bool
	c := cli.Exporting(&cobra.Command{
		Use:   "csr",
		Short: "Create a CSR to make the cluster CA an intermediate of the site's CA",
		Long: `Create the key of the next cluster CA, and write a certificate signing request
(CSR) for it. The key stays in the cluster, and repeating the command reuses it.
No certificate changes until you import the one that the site CA issues.`,
		Example: `  controld certificates csr --subject /O=Example/CN=cluster-ca -o cluster-ca.csr
  controld certificates csr --renew -o cluster-ca.csr`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if cancel {
				plan := cli.Plan{Effects: "This discards the key of the pending CSR, so a certificate that was issued for it cannot be imported."}
				if proceed, err := cli.Confirm(c, plan); !proceed {
					return err
				}
				if err := securityapi.NewClient(admin).CancelCSR(c.Context()); err != nil {
					return err
				}
				_, err := fmt.Fprintln(c.OutOrStdout(), "No CSR is pending now.")
				return err
			}
			csr, err := securityapi.NewClient(admin).CreateCSR(c.Context(), options)
			if err != nil {
				return err
			}
			return writeCSR(c, output, csr, "controld certificates import CERTIFICATE CHAIN")
		},
	})
	c.Flags().StringVar(&options.Subject, "subject", "", caSubjectUsage)
	c.Flags().StringVar(&options.KeyType, "key-type", "", caKeyTypeUsage)
	cli.CompleteFlag(c, "key-type", completeCAKeyTypes)
	c.Flags().BoolVar(&options.Renew, "renew", false, "request a new certificate for the current key and subject, which needs no rotation")
	c.Flags().BoolVar(&cancel, "cancel", false, "discard the key of the pending CSR")
	c.Flags().BoolP("yes", "y", false, "with --cancel, confirm the change without a prompt")
	cli.AddOutputFileFlag(c, &output, "file to write (default: standard output)")
	c.MarkFlagsMutuallyExclusive("subject", "renew", "cancel")
	c.MarkFlagsMutuallyExclusive("key-type", "renew", "cancel")
	c.MarkFlagsMutuallyExclusive("output", "cancel")
	return c
}

// writeCSR writes the CSR to a file or to standard output, and names the next command on standard error.
func writeCSR(c *cobra.Command, path string, csr []byte, nextCommand string) (err error) {
	switch {
	case path == "" || path == "-":
		_, err = c.OutOrStdout().Write(csr)
	case holdsOtherThanCSR(path):
		err = fmt.Errorf("%s exists and is not a CSR: name another file", path)
	default:
		err = os.WriteFile(path, csr, 0o644)
	}
	if err != nil {
		return fmt.Errorf("write the CSR: %w", err)
	}
	_, err = fmt.Fprintf(c.ErrOrStderr(), "Have the site CA sign the CSR as a subordinate CA. Then run:\n\n  %s\n", nextCommand)
	return err
}

// holdsOtherThanCSR protects a certificate from being overwritten, for example if --ca-csr is mistaken for --ca-cert.
func holdsOtherThanCSR(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	content, err := inputlimit.File.ReadFile(path)
	return err != nil || !bytes.HasPrefix(content, []byte("-----BEGIN CERTIFICATE REQUEST-----"))
}

func importCertificateCommand() *cobra.Command {
	var request securityapi.PEMData
	c := cli.Disruptive(&cobra.Command{
		Use:   "import FILE...",
		Short: "Install the certificate that the site's CA issued for the cluster CA",
		Long: `Validate and install the certificate for the cluster's CSR. The files must also
contain its chain, including the root, in any order. They can be X.509 or PKCS #7
files, in PEM or DER.

A certificate for a new key rotates the CAs without downtime. A certificate for
the current key only replaces the chain that the API sends.`,
		Example: `  controld certificates import cluster-ca.crt issuing-ca.crt root.crt
  controld certificates import certnew.p7b`,
		ValidArgsFunction: cli.Files,
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, files []string) error {
			certs, err := pki.ReadCertFiles(files)
			if err != nil {
				return err
			}
			request.PEM = string(certs)
			plan := cli.Plan{Effects: "This installs the certificate and its chain. If it is for a new key, the CAs are rotated."}
			if sent, err := confirmAndSend(c, plan, func(ctx context.Context) error {
				return hostapi.Do(ctx, admin, securityapi.ImportCertificatesRoute, request)
			}); !sent {
				return err
			}
			all, err := securityapi.NewClient(admin).Certificates(c.Context())
			if err != nil {
				return err
			}
			printImportResult(c.OutOrStdout(), all)
			return nil
		},
	})
	addTokenAlgorithmFlag(c, &request.TokenAlgorithm)
	return c
}

func printImportResult(out io.Writer, all securityapi.AllCertificates) {
	fmt.Fprintf(out, "CA generation %d issues all certificates, with this chain:\n", all.Authorities[0].Generation)
	for _, c := range all.SiteChain {
		fmt.Fprintf(out, "  %s, valid until %s\n", c.Subject, c.Ends.Format(time.DateOnly))
	}
	if len(all.Authorities) > 1 {
		fmt.Fprint(out, "\nPeers and nodes renew their certificates within an hour; then finish the rotation with\n"+
			"`controld certificates retire`. Until then, clients such as curl that trust only the site's\n"+
			"root must connect by an extra DNS name (`controld certificates names`).\n")
	}
}
