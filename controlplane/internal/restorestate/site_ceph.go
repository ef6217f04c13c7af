package restorestate

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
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
