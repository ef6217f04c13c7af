package network

import (
	"context"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// The nftables tables that the security settings add.
const (
	sourceTable     = "tripod_source"
	vxlanTable      = "tripod_vxlan"
	encryptionTable = "tripod_encryption"
)

// filterTable is an nftables table that exists only while it has chains. It is not safe for concurrent use.
type filterTable struct {
	owner  *netrules.Owner
	family family
	name   string

	table   *netrules.ProtectedTable // nil unless the table was written
	deleted bool                     // the table is known not to exist
	damaged bool                     // another program has changed the table since it was written
}

// ipFilterTables returns a table for each IP family.
func ipFilterTables(owner *netrules.Owner, name string) []*filterTable {
	return []*filterTable{{owner: owner, family: ipv4, name: name}, {owner: owner, family: ipv6, name: name}}
}

// apply writes the content, and restores the table if another program has flushed it.
func (t *filterTable) apply(ctx context.Context, content netrules.Content) (err error) {
	if len(content.Chains) == 0 && t.deleted {
		return nil
	}
	if t.lost() {
		t.close()
	}
	if t.table == nil {
		if t.table, err = netrules.OpenProtectedTable(t.owner, t.family, t.name); err != nil {
			return err
		}
	}
	if len(content.Chains) > 0 {
		t.deleted = false
		return t.table.Apply(ctx, content)
	}
	defer t.close()
	err = t.table.Delete()
	t.deleted = err == nil
	return err
}

// lost reports whether another program has flushed the table.
func (t *filterTable) lost() bool {
	if t.table != nil && !t.damaged {
		intact, err := t.table.Intact()
		t.damaged = err == nil && !intact
	}
	return t.damaged
}

// close closes the netlink socket. The rules stay in the kernel.
func (t *filterTable) close() {
	if t.table != nil {
		_ = t.table.Close() // No request is pending.
	}
	t.table, t.damaged = nil, false
}

// removeFilterTables deletes the tables of the security settings.
func removeFilterTables() (errs []error) {
	for _, t := range append(newPodFilter(nil).tables(), ipFilterTables(nil, vxlanTable)...) {
		errs = append(errs, t.apply(context.Background(), netrules.Content{}))
	}
	return errs
}

func filterChain(hook uint32, priority int32, rules ...netrules.TableRule) netrules.TableChain {
	return netrules.TableChain{Hook: &netrules.Hook{Type: "filter", Hook: hook, Priority: priority}, Rules: rules}
}

func acceptRule(matches ...netrules.Match) netrules.TableRule {
	return netrules.TableRule{Matches: append(slices.Clip(matches), netrules.Verdict(netrules.Accept, ""))}
}

func jumpRule(chain string, matches ...netrules.Match) netrules.TableRule {
	return netrules.TableRule{Matches: append(slices.Clip(matches), netrules.Verdict(netrules.Jump, chain))}
}

func dropRule(comment string, matches ...netrules.Match) netrules.TableRule {
	return netrules.TableRule{Comment: comment, Matches: append(slices.Clip(matches), netrules.Count(), netrules.Verdict(netrules.Drop, ""))}
}
