package lvm

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/disks"
)

const (
	// trashPrefix takes the place of volumePrefix while a volume is in the trash.
	trashPrefix = "trash-"
	// tagTrash is followed by a disks.TrashRecord, as JSON in base64. It means nothing outside the trash.
	tagTrash = tagManaged + "/trash="
)

// Trashed implements disks.Trash.
func (p *Pool) Trashed(ctx context.Context) ([]disks.TrashedVolume, error) {
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return nil, err
	}
	return p.describeTrash(s.trash), nil
}

func (p *Pool) describeTrash(trash []logicalVolume) (all []disks.TrashedVolume) {
	for _, v := range trash {
		var record disks.TrashRecord
		// A damaged tag leaves the record empty. The volume is then the first to be erased.
		text, _ := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(v.trashTag, tagTrash))
		_ = json.Unmarshal(text, &record)
		record.Claim = cmp.Or(record.Claim, v.owner.Claim)
		all = append(all, disks.TrashedVolume{
			Handle: disks.Handle(p.cfg.Name, strings.TrimPrefix(v.name, trashPrefix)), Size: v.size, FSType: v.fs, Deleted: record.Deleted, Binding: record.Binding,
		})
	}
	disks.SortOldestFirst(all)
	return all
}

// MoveToTrash implements disks.Trash.
func (p *Pool) MoveToTrash(ctx context.Context, handle string, binding disks.Binding) error {
	name := disks.NameOf(handle)
	return p.deleteVolume(ctx, volumePrefix+name, func(v logicalVolume) error {
		if isEmpty := v.neverOpened && v.source == (disks.Source{}) && v.fill == ""; isEmpty || v.incomplete || v.toVolume().Blank {
			return p.removeLV(ctx, v.name)
		}
		if _, err := p.runLVM(ctx, "lvchange", "-an", p.path(v.name)); err != nil { // This fails while the volume is in use.
			return err
		}
		if _, err := p.runLVM(ctx, "lvchange", "-ky", p.path(v.name)); err != nil { // It stays inactive after a reboot.
			return err
		}
		if p.writeTrashTag(ctx, v, binding) != nil { // LVM promises only tags of 1,024 bytes, and its metadata area may be full.
			binding.ClaimMetadata = disks.ClaimMetadata{}
			if err := p.writeTrashTag(ctx, v, binding); err != nil {
				return err
			}
		}
		if err := p.Erase(ctx, handle); err != nil { // A release without a trash may have used the name again.
			return err
		}
		_, err := p.runLVM(ctx, "lvrename", p.cfg.Group, v.name, trashPrefix+name)
		return err
	})
}

func (p *Pool) writeTrashTag(ctx context.Context, v logicalVolume, binding disks.Binding) error {
	record, err := json.Marshal(disks.NewTrashRecord(binding))
	if err != nil {
		return err
	}
	args := []string{"lvchange", "--addtag", tagTrash + base64.RawURLEncoding.EncodeToString(record)}
	if v.trashTag != "" {
		args = append(args, "--deltag", v.trashTag)
	}
	_, err = p.runLVM(ctx, append(args, p.path(v.name))...)
	return err
}

// Undelete implements disks.Trash.
func (p *Pool) Undelete(ctx context.Context, handle string) error {
	name := disks.NameOf(handle)
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return err
	}
	if v, exists := s.findLV(volumePrefix + name); exists && !v.incomplete {
		return nil
	}
	if !s.hasTrashed(name) {
		return disks.ErasedError(handle)
	}
	if _, err := p.runLVM(ctx, "lvrename", p.cfg.Group, trashPrefix+name, volumePrefix+name); err != nil {
		return err
	}
	_, err = p.runLVM(ctx, "lvchange", "-kn", p.path(volumePrefix+name))
	return err
}

func (s volumeGroupState) hasTrashed(name string) bool {
	return slices.ContainsFunc(s.trash, func(v logicalVolume) bool { return v.name == trashPrefix+name })
}

// Erase implements disks.Trash.
func (p *Pool) Erase(ctx context.Context, handle string) error {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	s, err := p.readVolumeGroupState(ctx)
	if err != nil || !s.hasTrashed(disks.NameOf(handle)) {
		return err
	}
	return p.removeLV(ctx, trashPrefix+disks.NameOf(handle))
}

// expireTrash erases the volumes whose time in the trash is over.
func (p *Pool) expireTrash(ctx context.Context) error {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return err
	}
	for _, v := range p.trashExpiry.Expired(p.describeTrash(s.trash)) {
		p.cfg.Log.Info("erasing a deleted volume whose time in the trash is over", "volume", v.Handle, "claim", v.Claim)
		err = errors.Join(err, p.removeLV(ctx, trashPrefix+disks.NameOf(v.Handle)))
	}
	return err
}

// trashFor returns the deleted volumes whose space v can use, and their total size.
func (s volumeGroupState) trashFor(v logicalVolume) (trash []logicalVolume, bytes int64) {
	for _, deleted := range s.trash {
		if deleted.thin == v.thin && (!v.thin || !deleted.inOtherPool) {
			trash, bytes = append(trash, deleted), bytes+deleted.size
		}
	}
	return trash, bytes
}

// availableFor is like freeFor, but counts the trash and a scratch volume as free.
func (s volumeGroupState) availableFor(v logicalVolume) int64 {
	_, bytes := s.trashFor(v)
	return s.freeFor(v) + bytes + s.scratchFor(v)
}

// makeRoom erases deleted volumes, oldest first, until v can take size bytes. It erases none if all would not be enough.
// The caller holds spaceMu.
func (p *Pool) makeRoom(ctx context.Context, s volumeGroupState, v logicalVolume, size int64) error {
	if available := s.availableFor(v); size > available {
		return disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, but %s were requested", p.cfg.Name, disks.Bytes(available), disks.Bytes(size))
	}
	if size > s.freeFor(v) && s.scratchFor(v) > 0 {
		if err := p.evictScratch(ctx); err != nil {
			return err
		}
	}
	free := s.freeFor(v) + s.scratchFor(v)
	trash, _ := s.trashFor(v)
	for _, deleted := range p.describeTrash(trash) {
		if size <= free {
			break
		}
		p.cfg.Log.Warn("erasing a deleted volume early, because its space is needed", "volume", deleted.Handle, "claim", deleted.Claim)
		if err := p.removeLV(ctx, trashPrefix+disks.NameOf(deleted.Handle)); err != nil {
			return err
		}
		free += deleted.Size
	}
	return nil
}
