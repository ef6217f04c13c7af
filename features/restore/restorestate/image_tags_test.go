package restorestate

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/store"
)

func TestImageTags_OverwrittenTagReturnsToTheSnapshot(t *testing.T) {
	const tag = "tripod.local/shop:1"
	saved, newer := supply.Item{Name: tag, Root: digest.FromString("saved")}, supply.Item{Name: tag, Root: digest.FromString("newer")}
	storeWith := func(items ...supply.Item) *store.Store {
		s := store.New(store.Options{})
		for _, item := range items {
			if err := putItem(s, item); err != nil {
				t.Fatal(err)
			}
		}
		return s
	}
	for name, c := range map[string]struct {
		current                     []supply.Item
		wantRoot                    digest.Digest
		wantReverted, wantCollected []string
	}{
		"unchanged":   {current: []supply.Item{saved}, wantRoot: saved.Root},
		"overwritten": {current: []supply.Item{newer, {Name: nameByDigest(saved), Root: saved.Root}}, wantRoot: saved.Root, wantReverted: []string{tag}},
		"collected":   {current: []supply.Item{newer}, wantRoot: newer.Root, wantCollected: []string{tag}},
	} {
		t.Run(name, func(t *testing.T) {
			restored, replaced := storeWith(saved), storeWith(c.current...)
			tags, err := ReadImageTags(restored)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := CarryForward(t.Context(), restored, replaced, 0, Keyring{}); err != nil {
				t.Fatal(err)
			}
			reverted, collected, err := tags.Restore(restored, replaced)
			if err != nil || !slices.Equal(reverted, c.wantReverted) || !slices.Equal(collected, c.wantCollected) {
				t.Fatalf("got %q, %q, %v, want %q and %q", reverted, collected, err, c.wantReverted, c.wantCollected)
			}
			var got supply.Item
			if err := json.Unmarshal(getKey(restored, supplyItemsPrefix+tag).Value, &got); err != nil || got.Root != c.wantRoot {
				t.Errorf("got the content %s, %v, want %s", got.Root, err, c.wantRoot)
			}
			if overwritten := len(reverted)+len(collected) > 0; (got.RestoredRoot == saved.Root) != overwritten {
				t.Errorf("got the restored content %q, want %s only for an overwritten tag", got.RestoredRoot, saved.Root)
			}
			if len(reverted) > 0 && !hasKey(restored, supplyItemsPrefix+nameByDigest(newer)) {
				t.Error("the newer content is gone, want it under its digest")
			}
		})
	}
}

func TestImageTags_AnyTagMayBeOverwrittenWithoutReplacedState(t *testing.T) {
	saved, restored := supply.Item{Name: "tripod.local/shop:1", Root: digest.FromString("saved")}, store.New(store.Options{})
	if err := putItem(restored, saved); err != nil {
		t.Fatal(err)
	}
	tags, err := ReadImageTags(restored)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := tags.Restore(restored, nil); err != nil {
		t.Fatal(err)
	}
	var got supply.Item
	if err := json.Unmarshal(getKey(restored, supplyItemsPrefix+saved.Name).Value, &got); err != nil || got.RestoredRoot != saved.Root {
		t.Errorf("got %+v, %v, want the restored content %s", got, err, saved.Root)
	}
}
