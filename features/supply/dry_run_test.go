package supply

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestRemove_DryRunKeepsTheItem(t *testing.T) {
	k := newReplicator(t, image(app+":1"))
	gone, err := k.Remove(hostapi.ServingDryRun(t.Context()), app+":1")
	must(t, err)
	c, err := k.Catalog()
	if must(t, err); len(gone) != 1 || len(c.Items) != 1 {
		t.Errorf("got the result %v and %d items, want the image in both", gone, len(c.Items))
	}
}
