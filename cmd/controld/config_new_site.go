package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/features/siteconfig/sitefile"
)

// newSite is the site file of init --from and preflight --from.
type newSite struct {
	input    sitefile.Input
	stateDir string
	// virtualIP is the value of --vip, which replaces the file's.
	virtualIP string
}

// readNewSite validates the whole file, and adds to the options what it says about the creation of the cluster.
func readNewSite(c *cobra.Command, global *flags, path string, o *enroll.InitOptions) (*newSite, error) {
	in, err := sitefile.Read(path, c.InOrStdin())
	if err != nil {
		return nil, err
	}
	site := &newSite{input: in, stateDir: o.Config.StateDir, virtualIP: o.Cluster.VIP}
	desired, err := in.ParseForNewSite(o.Config.StateDir)
	if err != nil {
		return nil, err
	}
	conflicts := takeCreationValues(desired.Sections, o)
	if err := errors.Join(conflicts, checkHostFile(global, desired), checkNamedFiles(desired, *o)); err != nil {
		return nil, desired.Locate(err)
	}
	return site, nil
}

// checkHostFile compares controld.yaml with the site file, unless the host is a peer, whose old lines have no effect.
func checkHostFile(global *flags, desired *sitefile.Desired) error {
	host, err := global.loadEffective()
	if err != nil {
		return err
	}
	if _, err := peer.ReadIdentity(host.Config.StateDir); errors.Is(err, peer.NoIdentity) {
		return desired.CheckHostLines(global.config, host.Lines)
	}
	return nil
}

// takeCreationValues returns an error, which begins with the key, for each flag that contradicts the file.
func takeCreationValues(s sections.Sections, o *enroll.InitOptions) error {
	var errs []error
	take := func(key, inFile, flag string, option *string) {
		if inFile != "" && *option != "" && *option != inFile {
			errs = append(errs, fmt.Errorf("%s: the file has %s, but --%s has %s: remove the flag, or change the file", key, inFile, flag, *option))
		}
		*option = cmp.Or(inFile, *option)
	}
	// A list in the file is the whole value, so even an empty one contradicts a flag.
	compareLists := func(key string, inFile []string, flag string, option []string) {
		if len(option) > 0 && !slices.Equal(slices.Sorted(slices.Values(inFile)), slices.Sorted(slices.Values(option))) {
			errs = append(errs, fmt.Errorf("%s: the file has %v, but --%s has %v: remove the flag, or change the file", key, inFile, flag, option))
		}
	}
	network, settings := cmp.Or(s.Network, &sections.Network{}), cmp.Or(s.Security, &sections.Security{})
	if o.Cluster.VIP = cmp.Or(o.Cluster.VIP, network.VirtualIP); o.Cluster.VIP == sections.None {
		o.Cluster.VIP = ""
	}
	take("network.podCIDRs", strings.Join(network.PodCIDRs, ","), "cluster-cidr", &o.Cluster.ClusterCIDR)
	take("network.serviceCIDRs", strings.Join(network.ServiceCIDRs, ","), "service-cidr", &o.Cluster.ServiceCIDR)
	take("network.nodePortRange", network.NodePortRange, "node-ports", &o.Cluster.NodePortRange)
	take("security.profile", settings.Profile, "profile", &o.Security.Profile)
	take("security.tlsMinVersion", settings.TLSMinVersion, "tls-min-version", &o.Security.TLSMinVersion)
	take("security.podEncryption", settings.PodEncryption, "pod-encryption", &o.Security.PodEncryption)
	take("security.serviceAccountAlgorithm", settings.ServiceAccountAlgorithm, "service-account-algorithm", &o.PKI.TokenAlgorithm)
	if o.DualStack && (len(network.PodCIDRs) == 1 || len(network.ServiceCIDRs) == 1) {
		errs = append(errs, errors.New("network: the file has one IP family, but --dual-stack asks for two: remove the flag, or add the CIDRs to the file"))
	}
	if settings.Profile == "legacy" {
		errs = append(errs, errors.New("security.profile: only an upgraded cluster can have the profile legacy: write standard or cis"))
	}
	if network.APINames != nil {
		compareLists("network.apiNames", network.APINames, "api-name", o.PKI.APINames)
		o.PKI.APINames = network.APINames
	}
	if s.AddressPools != nil {
		compareLists("addressPools.default.addresses", s.AddressPools["default"].Addresses, "load-balancer-addresses", o.LoadBalancerAddresses)
		o.LoadBalancerAddresses = nil // The file's pool may have more keys than the addresses.
	}
	return errors.Join(errs...)
}

// checkNamedFiles validates the settings as a starting peer would, with copies of their files.
func checkNamedFiles(desired *sitefile.Desired, o enroll.InitOptions) error {
	dir, err := os.MkdirTemp("", "controld")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if o.Config.SiteConfig, err = desired.Settings.Install(dir); err != nil {
		return err
	}
	return daemon.CheckSiteSettingsForInit(o.Config, o.EmulatedVersion)
}

// apply sets the rest of the file in the running cluster.
func (s *newSite) apply(c *cobra.Command) (changed bool, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("the cluster is running, but the site file is not fully in effect:\n%w\nCorrect the cause, and run `controld init` again with the same flags", err)
		}
	}()
	plan, err := checkedPlan(c, s.input, s.stateDir, defaultApplyTimeout, func(want *sections.Sections) {
		if want.Network != nil && s.virtualIP != "" {
			want.Network.VirtualIP = "" // The cluster has the flag's address.
		}
	})
	if err != nil {
		return false, err
	}
	if err := plan.Print(cli.ProgressWriter(c)); err != nil {
		return false, err
	}
	outcome, err := applyPlan(c, plan, defaultApplyTimeout)
	return outcome.Changed, err
}
