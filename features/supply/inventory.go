package supply

import (
	"context"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/features/supply/bundle/inventory"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// inventory lists the catalog's items, and marks those that an update bundle must not rely on.
func (k *Replicator) inventory(ctx context.Context) (inventory.Inventory, error) {
	list := inventory.New()
	c, err := k.Fresh(ctx)
	if err != nil {
		return list, err
	}
	idle, _, _, err := k.idleCounters()
	if err != nil {
		return list, err
	}
	for _, key := range slices.Sorted(maps.Keys(c.Items)) {
		i := c.Items[key]
		item := inventory.Item{Kind: inventory.Image, Name: i.Name, Suite: i.EffectiveSuite(), Blobs: i.Blobs}
		if i.IsApplication() {
			item.Kind = inventory.Application
		} else if i.IsPackage() {
			item.Kind = inventory.Package
		}
		item.Expiring = k.keep() > 0 && !i.Kept && idle[key].Hours > 0 && idle[key].Serial == i.Serial
		for d := range i.Blobs {
			if _, ok := k.Shelf.Has(d); !ok {
				item.Incomplete = true
			}
		}
		list.Items = append(list.Items, item)
	}
	return list, nil
}

// Inventory returns the names, digests and sizes of the supply's items.
func (c Client) Inventory(ctx context.Context) (list inventory.Inventory, err error) {
	return hostapi.Call(ctx, target(c), inventoryRoute, hostapi.None{})
}
