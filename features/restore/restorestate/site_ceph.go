package restorestate

import (
	"context"
	"encoding/json"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/store"
)

const cephConnectionKey = "/tripod/ceph/connection"

// forgetOwnCeph disconnects a Ceph cluster that ran on the old hosts, so that a new one can be set up.
func (a *siteAmender) forgetOwnCeph(ctx context.Context, keys Keyring) error {
	kv := getKey(a.state, cephConnectionKey)
	if kv == nil {
		return nil
	}
	plain, err := keys.decrypt(ctx, kv)
	if err != nil {
		return fmt.Errorf("decrypt %s: %w", cephConnectionKey, err)
	}
	var connection struct {
		SetUpByTripod bool `json:"setUpByTripod"`
	}
	if json.Unmarshal(plain, &connection) != nil { // The JSON error could quote a secret.
		return fmt.Errorf("%s is damaged", cephConnectionKey)
	}
	if a.volumes.CephIsLost = connection.SetUpByTripod; !a.volumes.CephIsLost {
		return nil
	}
	return keys.put(ctx, a.state, kv, []byte(`{"format":1,"disconnected":true}`))
}

// isLost reports whether a driver's volumes were on the old hosts.
func (a *siteAmender) isLost(driver string) bool {
	return driver == disks.Driver || driver == cephapi.Driver && a.volumes.CephIsLost
}

// mayHaveCephVolumes is false only if every PersistentVolume can be read, and none is on Ceph.
func (k Keyring) mayHaveCephVolumes(ctx context.Context, s *store.Store) (found bool) {
	codec := &storageCodec{transformers: k.Active.transformers}
	err := forEachKey(s, volumePrefix, func(kv *mvccpb.KeyValue) error {
		pv := &corev1.PersistentVolume{}
		if err := codec.decode(ctx, volumeResource, kv, pv); err != nil {
			return err
		}
		found = found || pv.Spec.CSI != nil && pv.Spec.CSI.Driver == cephapi.Driver
		return nil
	})
	return found || err != nil
}
