package supply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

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
		if !p.RecordsSigners && len(revokedOn) > 0 {
			warnings = append(warnings, fmt.Sprintf("peer %s runs a version that ignores the revocation of signing keys: upgrade it, and add no bundles there until then", p.Name))
		}
		for _, key := range slices.Sorted(maps.Keys(revokedOn)) {
			if slices.Contains(p.SigningKeys.Trusted, key) {
				warnings = append(warnings, fmt.Sprintf("peer %[1]s still trusts a signing key that is revoked on %[2]s: on %[1]s, run `controld supply keys remove %[3]s`, or `controld supply keys replace` if there is a new key", p.Name, strings.Join(revokedOn[key], ", "), key))
			}
		}
	}
	return warnings
}
