package network

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
)

// placeholderLease is the content of a host-local lease file (container ID and interface) that belongs to no container.
const placeholderLease = "withheld-by-noded\r\neth0"

// Withhold reserves exactly these addresses, so that new pods do not get them. They are the pod IPs from before a
// reboot. Until the control plane updates the other nodes, their Services still route to these IPs and their policies
// still trust them.
func (n *Network) Withhold(addrs []string) error {
	if err := syncPlaceholderIPLeases(filepath.Join(ipamDir, cniName), addrs); err != nil {
		return fmt.Errorf("pod network: reserve the previous pod addresses: %w", err)
	}
	return nil
}

func syncPlaceholderIPLeases(dir string, addrs []string) error {
	var errs []error
	leases, _ := os.ReadDir(dir) // The directory does not exist after a reboot.
	for _, l := range leases {
		path := filepath.Join(dir, l.Name())
		if b, _ := os.ReadFile(path); string(b) == placeholderLease && !slices.Contains(addrs, l.Name()) {
			errs = append(errs, os.Remove(path))
		}
	}
	for _, a := range addrs {
		if _, err := netip.ParseAddr(a); err != nil {
			continue
		}
		errs = append(errs, os.MkdirAll(dir, 0o755))
		switch f, err := os.OpenFile(filepath.Join(dir, a), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); {
		case err == nil:
			_, err = f.WriteString(placeholderLease)
			errs = append(errs, err, f.Close())
		case !errors.Is(err, fs.ErrExist): // If the lease exists, its pod still has the address.
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
