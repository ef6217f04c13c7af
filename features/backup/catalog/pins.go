package catalog

import (
	"context"
	"slices"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// SetPinned creates or deletes a set's pin. A pin is a file of its own, because a manifest is never rewritten.
func (c Catalog) SetPinned(ctx context.Context, id string, pinned bool) error {
	if err := validateNames(id); err != nil {
		return err
	}
	name := sitebackup.PinsDir + "/" + id
	if pinned {
		return c.write(ctx, name, []byte(id+"\n"))
	}
	return c.Store.Delete(ctx, name)
}

func (c Catalog) markPinned(ctx context.Context, sets []sitebackup.SetInfo) error {
	pinned, err := c.names(ctx, sitebackup.PinsDir, "")
	if err != nil {
		return err
	}
	for i := range sets {
		sets[i].Pinned = slices.Contains(pinned, sets[i].ID)
	}
	return nil
}
