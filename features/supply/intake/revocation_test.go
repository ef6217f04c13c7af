package intake

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/supply"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestRevokedKey_IsNamedAndItsItemsAreMarked(t *testing.T) {
	p := newVerifyingPeer(t)
	deb, control := st.Deb(t, "tool", "1")
	bundle := packageBundle(t, "site", deb, control)
	st.Must(t, p.add(bundle))
	key, err := p.keys.Revoke("site")
	st.Must(t, err)
	for _, when := range []string{"with the key's file", "without the key's file"} {
		var d Batch
		t.Cleanup(d.Close)
		d.TrustHostKeys(p.keys)
		err := d.Read(t.Context(), st.Dir(t, bundle))
		for text, want := range map[string]bool{"revoked key": true, key.Fingerprint: true, "keys add": false, "--unsigned": false} {
			if err == nil || strings.Contains(err.Error(), text) != want {
				t.Errorf("%s: got %v, want an error that contains %q: %t", when, err, text, want)
			}
		}
		if status, err := p.client.Status(t.Context()); err != nil || !status.Items[0].SignerRevoked {
			t.Errorf("%s: got %+v (%v), want the item marked", when, status.Items, err)
		}
		st.Must(t, os.RemoveAll(key.File))
	}
}

func TestRevocationWarnings_NamePeersThatStillTrustTheKey(t *testing.T) {
	peers := st.Peers(t, 3, 1<<30)
	first, second := newVerifyingPeer(t).keys, newVerifyingPeer(t).keys
	peers[0].SigningKeys = Server{Root: first.Root}.KeyFingerprints
	peers[1].SigningKeys = Server{Root: second.Root}.KeyFingerprints
	peers[2].SigningKeys = func() supply.KeyFingerprints { return supply.KeyFingerprints{} } // never had the key
	wantWarnings := func(count int) {
		t.Helper()
		const want = "peer p1 still trusts a signing key that is revoked on p0"
		for _, p := range peers {
			got := p.RevocationWarnings(t.Context(), []string{"p0", "p1", "p2"})
			if len(got) != count || count > 0 && !strings.HasPrefix(got[0], want) {
				t.Errorf("%s: got %q, want %d of %q", p.Name, got, count, want)
			}
		}
	}
	wantWarnings(0)
	key, err := first.Revoke("site")
	st.Must(t, err)
	wantWarnings(1)
	_, err = second.Revoke(key.Fingerprint)
	st.Must(t, err)
	wantWarnings(0)
}

func TestRevokedKey_IsRefusedByPeerThatNeverRevokedIt(t *testing.T) {
	peers := st.Peers(t, 2, 1<<30)
	first, later := newVerifyingPeerOf(t, peers[0].Replicator), newVerifyingPeerOf(t, peers[1].Replicator)
	key, err := first.keys.Revoke("site")
	st.Must(t, err)
	st.Must(t, first.client.StoreRevocations(t.Context()))

	deb, control := st.Deb(t, "tool", "1")
	bundle := packageBundle(t, "site", deb, control)
	if err := later.add(bundle); err == nil || !strings.Contains(err.Error(), "not signed by a key") {
		t.Errorf("got %v, want the daemon to refuse the bundle", err)
	}
	status, err := later.client.BlobStoreStatus(t.Context())
	st.Must(t, err)
	later.keys.RevokedInCluster = status.SigningKeys.Revoked
	if _, err := later.keys.Add(key.File, key.Scope); err == nil || !strings.Contains(err.Error(), "is revoked") {
		t.Errorf("got %v, want the command to refuse the key", err)
	}

	_, err = later.keys.Reinstate(key.File, key.Scope)
	st.Must(t, err)
	st.Must(t, later.add(bundle))
	later.wantSigners("tool_1_all=site")
	if got := peers[0].RevocationWarnings(t.Context(), []string{"p1"}); len(got) != 1 {
		t.Errorf("got the warnings %q, want one about the peer that undid the revocation", got)
	}
	_, err = later.keys.Revoke("site")
	st.Must(t, err)
	if got := peers[0].RevocationWarnings(t.Context(), []string{"p1"}); len(got) != 0 {
		t.Errorf("got the warnings %q after the second revocation, want none", got)
	}
}

func TestRun_StoresExistingRevocations(t *testing.T) {
	peers := st.Peers(t, 2, 1<<30)
	key, err := newVerifyingPeerOf(t, peers[0].Replicator).keys.Revoke("site")
	st.Must(t, err)
	newVerifyingPeerOf(t, peers[1].Replicator)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- peers[0].Run(ctx) }()
	defer func() { cancel(); st.Must(t, <-done) }()
	poll.Until(t, 30*time.Second, "the other peer knows the revocation", func() bool {
		return slices.Contains(peers[1].SigningKeys().Revoked, key.Fingerprint)
	})
}
