package restorestate

import (
	"context"
	"encoding/json"
	"errors"
	"path"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// NoteLostApplicationChanges stores which versions of applications may have run since the snapshot, so that their Jobs and
// hooks are held back when they are installed again. That is any version if replaced is nil, is the state of another
// cluster, or cannot be read.
func NoteLostApplicationChanges(ctx context.Context, restored, replaced *store.Store, keys Keyring, now time.Time) error {
	c := &storageCodec{transformers: keys.Active.transformers}
	lost := applications.LostChanges{UnknownAt: now}
	if c.sameCluster(ctx, restored, replaced) {
		if known, err := readLostChanges(ctx, restored, replaced, keys, now); err == nil {
			lost = known
		}
	}
	text, err := json.Marshal(lost)
	if err != nil {
		return err
	}
	return put(restored, []byte(applications.LostChangesKey), text)
}

func readLostChanges(ctx context.Context, restored, replaced *store.Store, keys Keyring, now time.Time) (applications.LostChanges, error) {
	var lost applications.LostChanges
	// The snapshot's own entry is not read, because it may have a hold that the operator has ended since.
	if _, err := (records.Store{Local: replaced}).Get(applications.LostChangesKey, &lost); err != nil {
		return lost, err
	}
	err := forEachRecord(replaced, func(kv *mvccpb.KeyValue) error {
		latest, latestErr := keys.readRecord(ctx, kv)
		old, oldErr := keys.readRecord(ctx, findRecord(restored, strings.TrimPrefix(path.Base(string(kv.Key)), recordNamePrefix)))
		if err := errors.Join(latestErr, oldErr); err != nil {
			return err
		}
		lost.AddVersion(old, latest, now)
		return nil
	})
	return lost, err
}
