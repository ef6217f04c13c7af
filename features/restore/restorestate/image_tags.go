package restorestate

import (
	"encoding/json"
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/store"
)

const supplyItemsPrefix = supply.Dir + "items/"

// ImageTags holds the tagged images of a snapshot's supply.
type ImageTags []supply.Item

// ReadImageTags must be called before CarryForward, which gives each tag its current content. It leaves out the tags that
// attach signatures to a digest, because their newer content still applies.
func ReadImageTags(snapshot *store.Store) (tags ImageTags, err error) {
	err = forEachKey(snapshot, supplyItemsPrefix, func(kv *mvccpb.KeyValue) error {
		var item supply.Item
		if err := json.Unmarshal(kv.Value, &item); err != nil {
			return err
		}
		if tag := oci.Tag(item.Name); !item.IsPackage() && tag != "" && oci.TagSubject(tag) == "" {
			tags = append(tags, item)
		}
		return nil
	})
	return tags, err
}

// Restore gives the tags that were overwritten since the snapshot their content back, so that the snapshot's workloads run
// what they ran then. The newer content stays in the supply under its digest. A tag keeps that content if the supply has
// collected the earlier one. Each such tag gets a RestoredRoot, so that nodes replace the newer content too. If replaced
// is nil, any tag may have been overwritten. Restore continues after errors.
func (tags ImageTags) Restore(restored, replaced *store.Store) (reverted, collected []string, err error) {
	var errs []error
	for _, saved := range tags {
		kv := getKey(restored, supplyItemsPrefix+saved.Name)
		if kv == nil {
			continue
		}
		var current supply.Item
		if err := json.Unmarshal(kv.Value, &current); err != nil {
			errs = append(errs, err)
			continue
		}
		saved.RestoredRoot, current.RestoredRoot = saved.Root, saved.Root
		switch {
		case replaced == nil:
			errs = append(errs, putItem(restored, saved))
		case current.Root == saved.Root:
		case hasKey(replaced, supplyItemsPrefix+nameByDigest(saved)):
			errs, reverted = append(errs, moveTag(restored, current, saved)), append(reverted, saved.Name)
		default:
			errs, collected = append(errs, putItem(restored, current)), append(collected, saved.Name)
		}
	}
	return reverted, collected, errors.Join(errs...)
}

func nameByDigest(image supply.Item) string {
	return oci.Repository(image.Name) + "@" + image.Root.String()
}

func moveTag(s *store.Store, from, to supply.Item) error {
	to.Kept = from.Kept // A pin follows its name.
	from.Name, from.Kept, from.RestoredRoot = nameByDigest(from), false, ""
	if !hasKey(s, supplyItemsPrefix+from.Name) {
		if err := putItem(s, from); err != nil {
			return err
		}
	}
	return putItem(s, to)
}

func putItem(s *store.Store, item supply.Item) error {
	value, err := json.Marshal(item)
	if err != nil {
		return err
	}
	return put(s, []byte(supplyItemsPrefix+item.Name), value)
}
