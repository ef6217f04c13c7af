package supply

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// RevokedKeysPrefix and a fingerprint form the store key of a revoked signing key. These keys are never changed or
// deleted, so two states are merged by their union. A key revokes whatever its format is.
const RevokedKeysPrefix = "/tripod/revoked-signing-keys/"

type revocation struct {
	Format int `json:"format"`
}

// RevokedKeys returns the fingerprints of the signing keys that any peer has revoked, from the local store.
func (k *Replicator) RevokedKeys() ([]string, error) {
	revoked, err := records.List[json.RawMessage](k.Records, RevokedKeysPrefix)
	return slices.Sorted(maps.Keys(revoked)), err
}

// storeRevocations adds this peer's revocations to the store.
func (k *Replicator) storeRevocations(ctx context.Context) error {
	stored, err := k.RevokedKeys()
	if err != nil || k.SigningKeys == nil {
		return err
	}
	missing := map[string]any{}
	for _, fingerprint := range k.SigningKeys().Revoked {
		if !slices.Contains(stored, fingerprint) {
			missing[RevokedKeysPrefix+fingerprint] = revocation{Format: 1}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return k.Records.Write(ctx, missing)
}

// keepRevocationsStored covers the revocations that no command could store: those that were made
// while the peer was down or had no quorum.
func (k *Replicator) keepRevocationsStored(ctx context.Context) {
	delay.Repeat(ctx, time.Minute, func() {
		if err := k.storeRevocations(ctx); err != nil && ctx.Err() == nil {
			k.Log.Warn("cannot store this peer's revoked signing keys in the cluster; retrying", "err", err)
		}
	})
}

// StoreRevocations makes the peer add the revocations in its key files to the store.
func (c Client) StoreRevocations(ctx context.Context) error {
	_, err := hostapi.Call(ctx, target(c), storeRevocationsRoute, hostapi.None{})
	return err
}

// KeyFingerprints lists the signing keys of one peer.
type KeyFingerprints struct {
	Trusted []string `json:"trusted,omitempty"`
	Revoked []string `json:"revoked,omitempty"`
}

func (k *Replicator) localStatusWithKeys() BlobStoreStatus {
	s := k.LocalStatus()
	if k.SigningKeys != nil {
		s.SigningKeys = k.SigningKeys()
	}
	return s
}

// RevocationWarnings names the peers that still accept a key that another peer has revoked. It compares this peer with
// the named peers, and skips those that do not answer within a second.
func (k *Replicator) RevocationWarnings(ctx context.Context, peerNames []string) []string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	others, _ := k.Others()
	statuses := make([]BlobStoreStatus, len(others)+1)
	var wg sync.WaitGroup
	for i, p := range others {
		if slices.Contains(peerNames, p.Name) {
			wg.Go(func() {
				if s, err := p.BlobStoreStatus(ctx); err == nil {
					statuses[i] = s
				}
			})
		}
	}
	statuses[len(others)] = k.localStatusWithKeys()
	wg.Wait()
	return compareRevocations(slices.DeleteFunc(statuses, func(s BlobStoreStatus) bool { return s.Name == "" }))
}

func compareRevocations(peers []BlobStoreStatus) (warnings []string) {
	slices.SortFunc(peers, func(a, b BlobStoreStatus) int { return strings.Compare(a.Name, b.Name) })
	revokedOn := map[string][]string{}
	for _, p := range peers {
		for _, key := range p.SigningKeys.Revoked {
			revokedOn[key] = append(revokedOn[key], p.Name)
		}
	}
	for _, p := range peers {
		for _, key := range slices.Sorted(maps.Keys(revokedOn)) {
			if slices.Contains(p.SigningKeys.Trusted, key) {
				warnings = append(warnings, fmt.Sprintf("peer %[1]s still trusts a signing key that is revoked on %[2]s: on %[1]s, run `controld supply keys remove %[3]s`, or `controld supply keys replace` if there is a new key", p.Name, strings.Join(revokedOn[key], ", "), key))
			}
		}
	}
	return warnings
}
