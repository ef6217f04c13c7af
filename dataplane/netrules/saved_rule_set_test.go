package netrules

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestSavedRuleSet_FindsTablesInIncludedFiles(t *testing.T) {
	dir := t.TempDir()
	write := func(name, script string) {
		check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(script), 0o600))
	}
	saved := savedRuleSet{path: filepath.Join(dir, "nftables.conf")}
	expect := func(want ...string) {
		t.Helper()
		if got := slices.Sorted(maps.Keys(saved.tableNames())); !slices.Equal(got, want) {
			t.Errorf("got the tables %q, want %q", got, want)
		}
	}
	expect()
	write("nftables.conf", "# table ip comment\ntable inet filter { # progname nft\n}\ninclude \"rules/*.nft\"\ninclude \"missing\"\ninclude \"[\"\n")
	write("rules/a.nft", "table bridge source_2{\n}\n  delete table ip6 policy\ninclude \""+saved.path+"\"\n")
	expect("filter", "policy", "source_2")
	write("rules/a.nft", "table ip_default {}\n")
	expect("filter", "ip_default")
}
