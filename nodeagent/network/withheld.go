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

// withheld is a lease of host-local's, a container and its link, that no container has.
const withheld = "withheld-by-noded\r\neth0"

// Withhold keeps new pods from these addresses, and from no others. They are those that pods had before a reboot: until a
// peer tells other nodes better, their Services lead there and their policies trust them.
func (n *Network) Withhold(addrs []string) error {
	if err := withhold(filepath.Join(ipamDir, cniName), addrs); err != nil {
		return fmt.Errorf("pod network: addresses that pods had last: %w", err)
	}
	return nil
}

func withhold(dir string, addrs []string) error {
	var errs []error
	leases, _ := os.ReadDir(dir) // there are none after a reboot
	for _, l := range leases {
		path := filepath.Join(dir, l.Name())
		if b, _ := os.ReadFile(path); string(b) == withheld && !slices.Contains(addrs, l.Name()) {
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
			_, err = f.WriteString(withheld)
			errs = append(errs, err, f.Close())
		case !errors.Is(err, fs.ErrExist): // else its pod still has it
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
