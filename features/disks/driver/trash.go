package driver

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/tripod-cluster/tripod/api/disks"
)

var _ disks.Trash = (*Driver)(nil)

// Trashed lists the trash of all pools.
func (d *Driver) Trashed(ctx context.Context) (all []disks.TrashedVolume, err error) {
	for _, pool := range d.poolNames() {
		volumes, poolErr := d.cfg.Pools[pool].Trashed(ctx)
		all, err = append(all, volumes...), errors.Join(err, poolErr)
	}
	disks.SortOldestFirst(all)
	return all, err
}

// MoveToTrash implements disks.Trash. A malformed handle counts as already deleted.
func (d *Driver) MoveToTrash(ctx context.Context, handle string, binding disks.Binding) error {
	b, _, err := d.resolveHandle(handle)
	if disks.CodeOf(err) == disks.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	return b.MoveToTrash(ctx, handle, binding)
}

// Undelete implements disks.Trash.
func (d *Driver) Undelete(ctx context.Context, handle string) error {
	b, _, err := d.resolveHandle(handle)
	if err != nil {
		return err
	}
	return b.Undelete(ctx, handle)
}

// Erase implements disks.Trash.
func (d *Driver) Erase(ctx context.Context, handle string) error {
	b, _, err := d.resolveHandle(handle)
	if err != nil {
		return err
	}
	return b.Erase(ctx, handle)
}

// existingVolume returns a volume, also if it is in the trash. A restore of the cluster brings back the objects that
// refer to a deleted volume.
func existingVolume(ctx context.Context, b disks.Backend, handle string) (disks.Volume, error) {
	if v, err := b.Volume(disks.NameOf(handle)); disks.CodeOf(err) != disks.NotFound {
		return v, err
	}
	if err := b.Undelete(ctx, handle); err != nil {
		return disks.Volume{}, err
	}
	return b.Volume(disks.NameOf(handle))
}

func (d *Driver) serveTrashContents(w http.ResponseWriter, r *http.Request) {
	volumes, err := d.Trashed(r.Context())
	contents := disks.TrashContents{Volumes: volumes}
	if err != nil {
		contents.Problem = err.Error()
	}
	body, err := json.Marshal(contents)
	writeResponse(w, body, err)
}

func (d *Driver) serveTrashAction(w http.ResponseWriter, r *http.Request) {
	var request disks.TrashRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&request); err != nil {
		writeResponse(w, nil, disks.Errorf(disks.InvalidArgument, "read the request: %w", err))
		return
	}
	var err error
	switch action := r.PathValue("action"); action {
	case disks.ActionMoveToTrash:
		err = d.MoveToTrash(r.Context(), request.Handle, request.Binding)
	case disks.ActionUndelete:
		err = d.Undelete(r.Context(), request.Handle)
	case disks.ActionErase:
		err = d.Erase(r.Context(), request.Handle)
	default:
		err = disks.Errorf(disks.Unimplemented, "the trash has no action %q", action)
	}
	writeResponse(w, []byte("{}"), err)
}
