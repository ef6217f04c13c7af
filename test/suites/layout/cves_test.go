package layout

import (
	"strings"
	"testing"
)

func TestCVETable_NamesExistingTests(t *testing.T) {
	const page = "docs/reference/kubernetes-cves.md"
	all := checkout(t)
	files := tree{page: all[page]}
	for _, name := range all.names("_test.go") {
		files[name] = all[name]
	}
	holds(t, checkTestNames(files), nil)

	rows := 0
	for line := range strings.Lines(all[page]) {
		if !strings.HasPrefix(line, "| CVE-") {
			continue
		}
		rows++
		if !strings.Contains(line, "| **Yes") && !testName.MatchString(line) {
			t.Errorf("%s: got no test in this row, want one for every CVE that is not open: %s", page, line)
		}
	}
	if rows == 0 {
		t.Errorf("%s: got no CVE rows, want at least one", page)
	}
}
