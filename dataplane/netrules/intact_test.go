package netrules

import (
	"os/exec"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestTable_DetectsAndRepairsExternalChanges(t *testing.T) {
	prerequisite.Programs(t, "nft")
	table, err := OpenTable(IPv4, "ours")
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	content := Content{Chains: map[string]TableChain{"c": {Hook: &Hook{Type: "filter", Hook: HookForward}, Rules: []TableRule{{Matches: []Match{Count()}}}}}}
	for _, change := range []string{"flush table ip ours", "flush chain ip ours c", "insert rule ip ours c accept", "delete table ip ours"} {
		if err := table.Apply(t.Context(), content); err != nil {
			t.Fatal(err)
		}
		if ok, err := table.Intact(); !ok || err != nil {
			t.Fatalf("before `nft %s`: Intact() = %v, %v; want true, nil", change, ok, err)
		}
		if out, err := exec.Command("nft", change).CombinedOutput(); err != nil {
			t.Fatalf("nft %s: %v: %s", change, err, out)
		}
		if ok, err := table.Intact(); ok || err != nil {
			t.Errorf("after `nft %s`: Intact() = %v, %v; want false, nil", change, ok, err)
		}
	}
}
