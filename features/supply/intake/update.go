package intake

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/inventory"
	"github.com/tripod-cluster/tripod/features/supply/bundle/updatebundle"
)

// maxMissingListed limits the length of the error for an update bundle that was built for another site.
const maxMissingListed = 20

// restoreUpdates replaces each update bundle in t with its full bundle, whose signature the caller must then verify.
func (d *Batch) restoreUpdates(ctx context.Context, t archive.Tree) error {
	updates, err := updatebundle.Open(t)
	if err != nil || len(updates) == 0 {
		return err
	}
	if d.Supply == nil {
		return errors.New("an update bundle can only be read together with the supply that it was built for")
	}
	available, err := d.availableItems(ctx)
	if err != nil {
		return err
	}
	for _, update := range updates {
		collector := blobCollector{batch: d, wanted: update.OmittedBlobs(), found: map[digest.Digest]archive.File{}}
		if err := collector.collect(ctx, available); err != nil {
			return err
		}
		if missing := update.Missing(collector.found, available.HasImage); len(missing) > 0 {
			return staleInventoryError(missing, available)
		}
		if err := update.Restore(&d.Opened, collector.found); err != nil {
			return err
		}
	}
	return nil
}

// availableItems lists the items of the supply, and the images and applications that the batch has read so far.
func (d *Batch) availableItems(ctx context.Context) (inventory.Inventory, error) {
	available, err := d.Supply.Inventory(ctx)
	for _, i := range d.Items {
		if i.IsApplication() {
			available.Items = append(available.Items, inventory.Item{Kind: inventory.Application, Name: i.Name, Blobs: i.Blobs})
		} else if !i.IsPackage() {
			available.Items = append(available.Items, inventory.Item{Kind: inventory.Image, Name: i.Name, Blobs: i.Blobs})
		}
	}
	return available, err
}

func staleInventoryError(missing []string, available inventory.Inventory) error {
	if more := len(missing) - maxMissingListed; more > 0 {
		missing = append(missing[:maxMissingListed], fmt.Sprintf("and %d more", more))
	}
	cause := "its inventory is out of date or belongs to another site:"
	if slices.ContainsFunc(available.Items, func(i inventory.Item) bool { return i.Incomplete }) {
		cause = "this peer lacks files of the supply: if `controld supply` shows a peer that lacks none, add the update there; otherwise,"
	}
	return fmt.Errorf("this update bundle leaves out content that the supply does not have:\n  %s\n%s add the earlier bundles first, "+
		"or add the full bundle, or run `controld supply inventory FILE` and build the update again", strings.Join(missing, "\n  "), cause)
}
