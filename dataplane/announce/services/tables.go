package services

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

var families = [2]netrules.Family{netrules.IPv4, netrules.IPv6}

// familyIndex returns the index of an address's IP family in families.
func familyIndex(a netip.Addr) int {
	if a.Is6() {
		return 1
	}
	return 0
}

// dualStackNFTables manages one nftables table per IP family. A table exists only while it has chains.
type dualStackNFTables struct {
	name     string
	byFamily [2]*netrules.Table
}

// apply writes the content, which is indexed like families.
func (t *dualStackNFTables) apply(ctx context.Context, content [2]netrules.Content) error {
	var errs []error
	for i, c := range content {
		var err error
		if t.byFamily[i] == nil {
			if t.byFamily[i], err = netrules.OpenTable(families[i], t.name); err != nil {
				return fmt.Errorf("open nf_tables: %w", err)
			}
		}
		if len(c.Chains) == 0 {
			err = t.byFamily[i].Delete()
		} else if _, err = t.byFamily[i].Intact(); err == nil { // Intact makes Apply rewrite a table that was removed externally.
			err = t.byFamily[i].Apply(ctx, c)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// exist reports whether the kernel has either table, even if another process wrote it.
func (t *dualStackNFTables) exist() bool {
	return slices.ContainsFunc(families[:], func(f netrules.Family) bool {
		table, err := netrules.OpenTable(f, t.name)
		if err != nil {
			return false
		}
		defer table.Close()
		exists, err := table.Exists()
		return exists && err == nil
	})
}

func (t *dualStackNFTables) close() {
	for _, table := range t.byFamily {
		if table != nil {
			_ = table.Close()
		}
	}
}

func removeTables(name string) error {
	t := dualStackNFTables{name: name}
	defer t.close()
	return t.apply(context.Background(), [2]netrules.Content{})
}
