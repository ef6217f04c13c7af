package services

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/netrules"
)

var families = [2]netrules.Family{netrules.IPv4, netrules.IPv6}

// family is the place of an address's family in families.
func family(a netip.Addr) int {
	if a.Is6() {
		return 1
	}
	return 0
}

// tables are one table of nf_tables for each family, which is there while it has something to do.
type tables struct {
	name string
	open [2]*netrules.Table
}

// apply makes the kernel have this content, in the order of families.
func (t *tables) apply(ctx context.Context, content [2]netrules.Content) error {
	var errs []error
	for i, c := range content {
		var err error
		if t.open[i] == nil {
			if t.open[i], err = netrules.OpenTable(families[i], t.name); err != nil {
				return fmt.Errorf("open nf_tables: %w", err)
			}
		}
		if len(c.Chains) == 0 {
			err = t.open[i].Delete()
		} else if _, err = t.open[i].Intact(); err == nil { // one that somebody removed is written whole
			err = t.open[i].Apply(ctx, c)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// exist tells whether the kernel has one of them, whoever wrote it.
func (t *tables) exist() bool {
	return slices.ContainsFunc(families[:], func(f netrules.Family) bool {
		table, err := netrules.OpenTable(f, t.name)
		if err != nil {
			return false
		}
		defer table.Close()
		there, err := table.Exists()
		return there && err == nil
	})
}

func (t *tables) close() {
	for _, table := range t.open {
		if table != nil {
			_ = table.Close()
		}
	}
}

func removeTables(name string) error {
	t := tables{name: name}
	defer t.close()
	return t.apply(context.Background(), [2]netrules.Content{})
}
