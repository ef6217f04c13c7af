package network

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
)

// Reset removes everything that the package ever makes on a host, but sysctls.
// Pods must be gone: the bridge they hang on is removed. cniConfDir "" means
// /etc/cni/net.d. What is already gone is no error.
func Reset(cniConfDir string) error { return ResetCluster(cniConfDir, nil) }

// ResetCluster is like Reset, and uses the cluster's pod CIDRs to distinguish noded's routes from other programs' routes.
func ResetCluster(cniConfDir string, clusterCIDRs []netip.Prefix) error {
	if cniConfDir == "" {
		cniConfDir = "/etc/cni/net.d"
	}
	var errs []error
	for _, name := range []string{cniFile, cniSwitchMarkerFile} {
		if err := removeIfExists(filepath.Join(cniConfDir, name)); err != nil {
			errs = append(errs, fmt.Errorf("remove CNI configuration: %w", err))
		}
	}
	// Other networks name their bridge cni0 too, and containers that are not pods may be on it.
	if foreign, _, err := findThirdPartyCNIConfig(cniConfDir); err != nil || foreign != "" {
		errs = append(errs, err, removeIdleBridge())
	} else {
		errs = append(errs, removeLink(cniBridge))
	}
	errs = append(errs, applyRoutes(plan{}, clusterCIDRs), removeLink(tunnelName), removeLink(serviceBridge), removeLink(dnsBridge), removeRules())
	errs = append(append(errs, removeLink(wireGuardName)), removeFilterTables()...)
	if err := os.RemoveAll(ipamDir); err != nil {
		errs = append(errs, fmt.Errorf("remove pod address leases: %w", err))
	}
	return errors.Join(errs...)
}
