package intake

import (
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/supply"
	st "github.com/tripod-cluster/tripod/supply/supplytest"
)

func TestRevokedKey_IsNamedAndItsItemsAreMarked(t *testing.T) {
	p := newVerifyingPeer(t, true)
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
	first, second := newVerifyingPeer(t, true).keys, newVerifyingPeer(t, true).keys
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
