package supply_test

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestInventory_MarksExpiringItems(t *testing.T) {
	peer := supplytest.Peers(t, 1, 1<<20)[0]
	peer.Keep = func() time.Duration { return 24 * time.Hour }
	for _, name := range []string{"example.com/web:1", "example.com/web:2"} {
		supplytest.Must(t, peer.Add(t.Context(), supplytest.NewImage(t, []byte(name)).Item(t, peer, name)))
	}
	c, err := peer.Catalog()
	supplytest.Must(t, err)
	idle := map[string]supply.Idle{"example.com/web:1": {Serial: c.Items["example.com/web:1"].Serial, Hours: 1}}
	supplytest.Must(t, peer.Records.Write(t.Context(), map[string]any{supply.Dir + "idle": idle}))
	for _, pinned := range []bool{false, true} {
		_, err := peer.SetKept(t.Context(), pinned, "example.com/web:1")
		supplytest.Must(t, err)
		list, err := peer.Client.Inventory(t.Context())
		supplytest.Must(t, err)
		if len(list.Items) != 2 || list.Items[0].Expiring == pinned || list.Items[1].Expiring {
			t.Errorf("pinned=%t: got %+v, want only web:1 to expire, and only without a pin", pinned, list.Items)
		}
	}
}
