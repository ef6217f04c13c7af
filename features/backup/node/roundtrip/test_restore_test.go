package roundtrip

import (
	"os"
	"strings"
	"testing"
)

func TestTestRestore_TellsAFailureFromALackOfSpace(t *testing.T) {
	n := startNode(t)
	v := n.createVolume(t, "ext4", "", 8*mib)
	device, err := v.pool.Open(t.Context(), v.Name)
	must(t, err)
	must(t, os.WriteFile(device.Name(), content(1, mib), 0))
	must(t, device.Close())
	saved := n.backup(t, v)
	saved.Block = true
	if last := n.testRestore(t, saved, "ext4"); last.Error != "" {
		t.Errorf("a raw block volume: got %q, want it to pass", last.Error)
	}

	tooLarge := saved
	tooLarge.Data.Bytes = 4 * gib
	if last := n.testRestore(t, tooLarge, "ext4"); last.TestFailed || !strings.Contains(last.Error, "more than half") {
		t.Errorf("a volume of over half the pool: got %+v, want a refusal", last)
	}

	otherSize := saved
	otherSize.Data.Bytes += mib
	if last := n.testRestore(t, otherSize, "ext4"); !last.TestFailed {
		t.Errorf("another size than the set records: got %+v, want a failed test", last)
	}
}
