package catalog

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

type manifest struct {
	Set json.RawMessage `json:"set"`
	MAC string          `json:"mac"`
}

func manifestObject(id string) string { return sitebackup.SetsDir + "/" + id + ".json" }

func (c Catalog) mac(set []byte) string {
	h := hmac.New(sha256.New, c.deriveKey("manifest"))
	h.Write(set)
	return hex.EncodeToString(h.Sum(nil))
}

// WriteSet stores a manifest. All data of the set must already be stored.
func (c Catalog) WriteSet(ctx context.Context, set sitebackup.Set) error {
	if c.Password == "" {
		return errors.New("a manifest cannot be written without the site password")
	}
	if err := validateNames(set.ID); err != nil {
		return err
	}
	set.Format = cmp.Or(set.Format, sitebackup.Format)
	raw, err := json.Marshal(set)
	if err != nil {
		return fmt.Errorf("encode the manifest: %w", err)
	}
	return writeJSON(ctx, c, manifestObject(set.ID), manifest{Set: raw, MAC: c.mac(raw)})
}

// DeleteSet deletes a manifest, and leaves the data of the set.
func (c Catalog) DeleteSet(ctx context.Context, id string) error {
	if err := validateNames(id); err != nil {
		return err
	}
	return c.Store.Delete(ctx, manifestObject(id))
}

func (c Catalog) readSet(ctx context.Context, id string) (set sitebackup.Set, err error) {
	m, err := readJSON[manifest](ctx, c, manifestObject(id))
	if err != nil {
		return set, err
	}
	err = json.Unmarshal(m.Set, &set)
	switch {
	case set.Format > sitebackup.Format:
		return set, c.newerFormatError(manifestObject(id), set.Format)
	case err != nil, set.Format < 1, set.ID != id, c.Password != "" && !hmac.Equal([]byte(m.MAC), []byte(c.mac(m.Set))):
		return set, ErrCorrupt
	}
	return set, nil
}

// Sets returns all sets, newest first. A set with a corrupt manifest is Damaged, and has only its ID; its Format is 0.
func (c Catalog) Sets(ctx context.Context) ([]sitebackup.SetInfo, error) {
	ids, err := c.names(ctx, sitebackup.SetsDir, ".json")
	if err != nil {
		return nil, err
	}
	checks, err := c.Checks(ctx)
	if err != nil {
		return nil, err
	}
	sets := []sitebackup.SetInfo{}
	var corrupt []string
	for _, id := range ids {
		switch set, err := c.readSet(ctx, id); {
		case errors.Is(err, ErrCorrupt):
			corrupt = append(corrupt, id)
		case errors.Is(err, fs.ErrNotExist):
			// Retention may have deleted the set. If the disk has gone instead, the list would be incomplete.
			if _, err := ReadMarkerOrCopy(ctx, c.Store); err != nil {
				return nil, err
			}
		case err != nil:
			return nil, err
		default: // A corrupt manifest is never inherited: no cluster can use it, and no space is freed until it is deleted.
			info := describe(set, checks)
			info.Inherited = c.OwnClusters != nil && !slices.Contains(c.OwnClusters, set.Cluster)
			sets = append(sets, info)
		}
	}
	slices.SortFunc(sets, func(a, b sitebackup.SetInfo) int {
		return cmp.Or(cmp.Compare(b.Sequence, a.Sequence), cmp.Compare(b.ID, a.ID))
	})
	for _, id := range corrupt { // Their sequence numbers are unknown, so the time in the ID gives the position.
		i := 0
		for i < len(sets) && sets[i].ID > id {
			i++
		}
		damage := map[string]string{manifestObject(id): "the manifest is corrupt or was modified"}
		sets = slices.Insert(sets, i, sitebackup.SetInfo{Set: sitebackup.Set{ID: id}, State: sitebackup.Damaged, Damage: damage})
	}
	if err := c.markPinned(ctx, sets); err != nil {
		return nil, err
	}
	return sets, nil
}

func describe(set sitebackup.Set, checks map[string]sitebackup.Check) sitebackup.SetInfo {
	info := sitebackup.SetInfo{Set: set, State: sitebackup.Complete}
	if len(set.MissingSupply) > 0 || len(set.MissingHosts) > 0 {
		info.State = sitebackup.Partial
	}
	for _, v := range set.Volumes {
		if v.Outcome == sitebackup.Failed || v.Outcome == sitebackup.Unsupported {
			info.State = sitebackup.Partial
		}
	}
	oldest, damage, wasRead := checks[set.Site.Repository].Time, map[string]string{}, true
	for _, part := range set.Parts() {
		check := checks[part.Repository]
		if check.Damage != "" {
			damage[part.Repository] = check.Damage
		}
		wasRead = wasRead && covers(check, part.Snapshot, set.Finished)
		if check.Time.Before(oldest) {
			oldest = check.Time
		}
	}
	if len(damage) > 0 {
		info.State, info.Damage = sitebackup.Damaged, damage
	} else if wasRead {
		info.Verified = oldest
	}
	return info
}

// covers reports whether a check has read a snapshot. The times say less, because a clock can go back.
func covers(check sitebackup.Check, snapshot string, written time.Time) bool {
	if check.Snapshots == nil {
		return !check.Time.Before(written)
	}
	return slices.Contains(check.Snapshots, snapshot)
}

// Find reads the sets and returns the one that Select chooses.
func (c Catalog) Find(ctx context.Context, idOrLatest string) (sitebackup.SetInfo, error) {
	sets, err := c.Sets(ctx)
	if err != nil {
		return sitebackup.SetInfo{}, err
	}
	return Select(sets, idOrLatest)
}

// Select returns a set from the result of Sets, whatever its state. A set with a corrupt manifest is found only by its ID.
func Select(sets []sitebackup.SetInfo, idOrLatest string) (sitebackup.SetInfo, error) {
	if len(sets) == 0 {
		return sitebackup.SetInfo{}, errors.New("the destination has no backup sets: check that it is the right one, or run `controld backup create`")
	}
	problem := fmt.Sprintf("backup set %.64q does not exist", idOrLatest)
	if idOrLatest == sitebackup.LatestSet {
		if sets[0].Format != 0 {
			return sets[0], nil
		}
		problem = "the manifest of the latest backup set, " + sets[0].ID + ", is corrupt"
	} else if i := slices.IndexFunc(sets, func(s sitebackup.SetInfo) bool { return s.ID == idOrLatest }); i >= 0 {
		return sets[i], nil
	}
	if i := slices.IndexFunc(sets, func(s sitebackup.SetInfo) bool { return s.State == sitebackup.Complete }); i >= 0 {
		problem += ", and the newest complete set is " + sets[i].ID
	}
	return sitebackup.SetInfo{}, errors.New(problem + ": see `controld backup list`")
}
