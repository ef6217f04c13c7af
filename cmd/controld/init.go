package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// clusterFlags are the flags that init and preflight share.
type clusterFlags struct {
	values   enroll.InitOptions
	siteFile string
}

func (f *clusterFlags) register(c *cobra.Command) {
	fl, o := c.Flags(), &f.values
	fl.StringVar(&f.siteFile, "from", "", `site file that describes the cluster, as from "controld config export"; "-" is standard input`)
	fl.StringVar(&o.Name, "name", "", "name of this peer (default: the host name in lower case)")
	fl.StringVar(&o.Advertise, "advertise", "", "address at which other hosts reach this one (default: chosen from the routes)")
	fl.StringVar(&o.Cluster.VIP, "vip", "", "virtual IP of the API: an unused address on this host's network, held by the leader")
	fl.StringVar(&o.Cluster.ServiceCIDR, "service-cidr", "", "Service CIDR; for dual-stack, one per IP family, separated by a comma "+defaultCIDRHelp(dualStackDefaults.Services))
	fl.StringVar(&o.Cluster.ClusterCIDR, "cluster-cidr", "", "pod CIDR, of which each node gets a /24 or /64; for dual-stack, one per IP family, separated by a comma "+defaultCIDRHelp(dualStackDefaults.Pods))
	fl.BoolVar(&o.DualStack, "dual-stack", false, "enable both IPv4 and IPv6 (default: only the IP family of this host's address)")
	fl.StringVar(&o.Cluster.NodePortRange, "node-ports", peer.DefaultCluster().NodePortRange, "port range for NodePort Services")
	fl.StringSliceVar(&o.LoadBalancerAddresses, "load-balancer-addresses", nil, "unused addresses for LoadBalancer Services: ranges (FIRST-LAST), CIDRs or single addresses, separated by commas")
	fl.StringVar(&o.Security.Profile, "profile", "", "security profile: standard, or cis, which adds seccomp, PID limits and a wider audit policy (default: standard)")
	fl.StringVar(&o.Security.TLSMinVersion, "tls-min-version", "", "minimum TLS version on all ports: 1.2 or 1.3 (default: 1.2)")
	fl.StringVar(&o.Security.PodEncryption, "pod-encryption", "", "encryption of pod traffic between nodes: wireguard or none (default: none)")
	fl.StringSliceVar(&o.PKI.APINames, "api-name", nil, "extra DNS names or IP addresses for the API certificate, separated by commas (repeatable)")
	fl.StringArrayVar(&o.PKI.CACertFiles, "ca-cert", nil, "file with the certificate that the site CA issued for the cluster CA, or with its chain up to the root (repeatable)")
	fl.StringVar(&o.PKI.TokenAlgorithm, "service-account-algorithm", "", "signature algorithm of ServiceAccount tokens: ES256, or RS256 for external verifiers that need it (default: ES256)")
	fl.StringVar(&o.EmulatedVersion, "emulated-version", "", "previous Kubernetes minor version, to serve until \"controld upgrade finish\" (default: the version of this release)")
	cli.CompleteFlag(c, "service-account-algorithm", cli.Values("ES256", "RS256"))
	completeSecurityFlags(c)
	addIgnoredChecksFlag(c, &o.IgnoredChecks)
}

// options returns the flags that were set, together with the configuration and the site file. site is nil without --from.
func (f *clusterFlags) options(c *cobra.Command, global *flags) (o enroll.InitOptions, site *newSite, err error) {
	o = f.values
	if !c.Flags().Changed("node-ports") {
		o.Cluster.NodePortRange = ""
	}
	if o.Config, err = global.load(); err != nil || !c.Flags().Changed("from") {
		return o, nil, err
	}
	site, err = readNewSite(c, global, f.siteFile, &o)
	return o, site, err
}

type initFlags struct {
	cluster         clusterFlags
	tokenFiles      []string
	tokenTTL        time.Duration
	recoveryKeyFile string
	caCSRFile       string
	caKeyType       string
	caSubject       string
}

func initCommand(global *flags) *cobra.Command {
	var f initFlags
	c := cli.Changing(&cobra.Command{
		Use:   "init",
		Short: "Create a new cluster on this host",
		Long: `Run the preflight checks, create the CAs of a new cluster, start controld as its
first peer, and write an admin kubeconfig. Then print the recovery key and the
command that joins nodes. With --token-file and --recovery-key-file, no
secret is printed. On a host without a time source, also install chrony.

With --from, validate a site file, create the cluster as it describes, and apply
the rest of it. What needs more hosts follows as they join. --vip replaces the
file's virtual IP, and any other flag that contradicts the file is an error.

If the command fails or is interrupted, run it again. Repeating it with the same
flags changes nothing, and flags that contradict the cluster are an error.`,
		Example: `  # Create a cluster with a virtual IP for the API and a load balancer range
  controld init --vip 192.0.2.10 --load-balancer-addresses 192.0.2.100-192.0.2.120

  # Create the site that a file describes
  controld init --from site/site.yaml

  # Create a cluster with IPv4 and IPv6
  controld init --dual-stack

  # Create a cluster that follows the CIS Kubernetes Benchmark
  controld init --profile cis

  # Create a cluster whose CA is an intermediate of the site's CA
  controld init --ca-csr cluster-ca.csr
  controld init --ca-cert cluster-ca.crt --ca-cert root.crt --api-name api.example.com

  # Create a cluster from a script
  controld init --token-file tokens --recovery-key-file recovery.key -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return f.run(c, global) },
	})
	f.cluster.register(c)
	fl := c.Flags()
	fl.StringArrayVar(&f.tokenFiles, "token-file", nil, `accept the pre-shared join tokens in this file, one per line, instead of creating tokens; "-" is standard input (repeatable)`)
	fl.DurationVar(&f.tokenTTL, "token-ttl", 24*time.Hour, "how long the join tokens are valid")
	fl.StringVar(&f.recoveryKeyFile, "recovery-key-file", "", recoveryKeyFileUsage)
	cli.AddOutputFlag(c)
	fl.StringVar(&f.caCSRFile, "ca-csr", "", `only create the key of the cluster CA, and write a CSR for the site CA to this file; "-" is standard output`)
	fl.StringVar(&f.caSubject, "ca-subject", "", caSubjectUsage)
	fl.StringVar(&f.caKeyType, "ca-key-type", "", caKeyTypeUsage)
	cli.CompleteFlag(c, "ca-key-type", completeCAKeyTypes)
	c.MarkFlagsMutuallyExclusive("ca-csr", "ca-cert")
	c.MarkFlagsMutuallyExclusive("ca-csr", "output")
	return c
}

func (f *initFlags) run(c *cobra.Command, global *flags) error {
	if f.cluster.siteFile == "-" && slices.Contains(f.tokenFiles, "-") {
		return errors.New("--from and --token-file cannot both read standard input: give one of them a file")
	}
	o, site, err := f.cluster.options(c, global)
	if err != nil {
		return err
	}
	if c.Flags().Changed("ca-csr") {
		csr, err := enroll.CreateCARequestWithKeyType(o.Config.StateDir, f.caSubject, f.caKeyType)
		if err != nil {
			return err
		}
		return writeCSR(c, f.caCSRFile, csr, "controld init --ca-cert CERTIFICATE --ca-cert CHAIN [all other flags for the cluster]")
	}
	if f.caKeyType != "" {
		return errors.New("--ca-key-type needs --ca-csr")
	}
	if f.caSubject != "" {
		return errors.New("--ca-subject needs --ca-csr")
	}
	if err := global.checkInit(o.Config, o.EmulatedVersion); err != nil {
		return err
	}
	o.Out = cli.ProgressWriter(c)
	tokens, err := readPresharedTokens(f.tokenFiles, c.InOrStdin())
	keyFile, keyFileErr := openRecoveryKeyFile(f.recoveryKeyFile)
	if err := errors.Join(err, keyFileErr, membershipapi.CheckTokenTTL(f.tokenTTL)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
	defer cancel()
	outcome, err := enroll.EnsureInitialized(ctx, o)
	if err != nil {
		return err
	}
	result := newChangeResult(outcome)
	for _, token := range tokens {
		registered, err := membershipapi.NewClient(admin).RegisterToken(ctx, membershipapi.PresharedTokenRequest{Token: token, TTL: f.tokenTTL})
		if err != nil {
			return fmt.Errorf("the cluster is running, but a token was not registered: %w", err)
		}
		result.Changed = result.Changed || registered
	}
	if timesync.Local().InstallChrony(ctx, "controld", o.Out) {
		result.Changed = true
	}
	var siteErr error // The cluster runs without the rest of the file, so it still gets its recovery key.
	if site != nil {
		var changed bool
		changed, siteErr = site.apply(c)
		result.Changed = result.Changed || changed
	}
	ctx, cancel = context.WithTimeout(c.Context(), enrollTimeout) // The site file has a time limit of its own.
	defer cancel()
	// The key comes last, so that no later failure can lose a key that is printed only once.
	if err := setRecoveryKey(ctx, localRecoveryKeyStore(), keyFile, keepExistingKey, &result); err != nil {
		if cli.JSON(c) || f.recoveryKeyFile != "" {
			return errors.Join(fmt.Errorf("the cluster is running, but its recovery key was not set: %w", err), siteErr)
		}
		fmt.Fprintf(o.Out, "No recovery key was created (%v): run `controld recovery-key`.\n\n", err)
	}
	err = cli.Print(c, result, func(w io.Writer) error {
		if !outcome.Enrolled && siteErr != nil {
			return printRecoveryKey(w, result)
		}
		if !outcome.Enrolled {
			return errors.Join(printRepeated(w, result), printRecoveryKey(w, result))
		}
		fmt.Fprintf(w, "The cluster is ready. Try:\n\n  export KUBECONFIG=%s\n  kubectl get nodes\n\n", peer.AdminKubeconfig)
		if err := printRecoveryKey(w, result); err != nil || len(tokens) > 0 {
			return err
		}
		return printJoinCommand(ctx, c, membershipapi.TokenRequest{Role: pki.RoleNode, TTL: f.tokenTTL})
	})
	if err == nil && errors.Is(siteErr, sections.ErrUnverified) {
		return cli.Exit(cli.ExitDegraded, siteErr)
	}
	return errors.Join(err, siteErr)
}
