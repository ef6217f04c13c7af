package hostcheck

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

var ipFamilies = []struct {
	name string
	id   nftables.TableFamily
}{{"ip", nftables.TableFamilyIPv4}, {"ip6", nftables.TableFamilyIPv6}}

// ruleSets looks up a program's rules in nftables and iptables-legacy, and returns the commands that remove them. What
// cannot be read counts as absent, because other checks report a kernel without nftables and a missing iptables.
type ruleSets struct {
	conn   *nftables.Conn
	tables []*nftables.Table
	legacy map[string]string // the output of iptables-legacy-save, by IP family
}

func openRuleSets(ctx context.Context) ruleSets {
	r := ruleSets{legacy: map[string]string{}}
	if conn, err := nftables.New(nftables.AsLasting()); err == nil {
		r.conn = conn
		r.tables, _ = conn.ListTables()
	}
	for _, family := range ipFamilies {
		if (Host{}).read("/proc/thread-self/net/"+family.name+"_tables_names") != "" {
			r.legacy[family.name], _ = hosttool.Tool{Name: family.name + "tables-legacy-save", Package: "iptables"}.Run(ctx)
		}
	}
	return r
}

func (r ruleSets) close() {
	if r.conn != nil {
		_ = r.conn.CloseLasting() // Only queries were sent.
	}
}

func (r ruleSets) tableRemoval(p networkProgram) (commands []string) {
	for _, family := range ipFamilies {
		for _, table := range r.tables {
			if table.Family == family.id && slices.Contains(p.tables, table.Name) {
				commands = append(commands, "nft delete table "+family.name+" "+table.Name)
			}
		}
	}
	return commands
}

func (r ruleSets) chainRemoval(p networkProgram) (commands []string) {
	for _, family := range ipFamilies {
		if slices.ContainsFunc(r.tables, func(table *nftables.Table) bool {
			return table.Family == family.id && (table.Name == "nat" || table.Name == "filter") && slices.ContainsFunc(p.chains, func(chain string) bool {
				_, err := r.conn.ListChain(table, chain)
				return err == nil
			})
		}) {
			commands = append(commands, p.filterCommand(family.name+"tables-nft"))
		}
	}
	return commands
}

func (r ruleSets) legacyChainRemoval(p networkProgram) (commands []string) {
	for _, family := range ipFamilies {
		if slices.ContainsFunc(p.chains, func(chain string) bool { return strings.Contains(r.legacy[family.name], "\n:"+chain+" ") }) {
			commands = append(commands, p.filterCommand(family.name+"tables-legacy"))
		}
	}
	return commands
}

// filterCommand keeps the host's other rules. A flush would lock the operator out of a host whose policy is DROP.
func (p networkProgram) filterCommand(iptables string) string {
	pattern := "(^:|^-A | -[jg] )" + p.chainPrefix
	if p.commentPrefix != "" {
		pattern += `|--comment "?` + p.commentPrefix
	}
	return fmt.Sprintf("%[1]s-save | grep -Ev '%[2]s' | %[1]s-restore", iptables, pattern)
}
