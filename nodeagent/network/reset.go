package network

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Reset removes everything that the package ever makes on a host, but sysctls.
// Pods must be gone: the bridge they hang on is removed. cniConfDir "" means
// /etc/cni/net.d. What is already gone is no error.
func Reset(cniConfDir string) error {
	if cniConfDir == "" {
		cniConfDir = "/etc/cni/net.d"
	}
	var errs []error
	if err := os.Remove(filepath.Join(cniConfDir, cniFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		errs = append(errs, fmt.Errorf("remove CNI configuration: %w", err))
	}
	errs = append(errs, applyRoutes(plan{}), removeLink(tunnelName), removeLink(serviceBridge), removeLink(cniBridge), removeRules())
	if err := os.RemoveAll(ipamDir); err != nil {
		errs = append(errs, fmt.Errorf("remove pod address leases: %w", err))
	}
	return errors.Join(errs...)
}
