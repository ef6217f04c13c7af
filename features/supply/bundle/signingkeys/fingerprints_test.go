package signingkeys

import (
	"os"
	"reflect"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestFingerprints_FollowEveryChange(t *testing.T) {
	s := newStore(t)
	vendor := s.Root + "/etc/apt/trusted.gpg.d/vendor.gpg"
	previous := s.Fingerprints()
	check := func(change string) {
		t.Helper()
		var want supply.KeyFingerprints
		keys, _ := s.ListWithRevoked() // One step makes a file malformed.
		for _, key := range keys {
			if key.Revoked {
				want.Revoked = append(want.Revoked, key.Fingerprint)
			} else {
				want.Trusted = append(want.Trusted, key.Fingerprint)
			}
		}
		got := s.Fingerprints()
		if !reflect.DeepEqual(got, want) || reflect.DeepEqual(got, previous) {
			t.Errorf("after %s: got %v, want a change from %v to %v", change, got, previous, want)
		}
		previous = got
	}
	info, err := os.Stat(vendor)
	st.Must(t, err)
	other, err := os.ReadFile(s.Root + "/new.gpg")
	st.Must(t, err)
	st.Must(t, os.WriteFile(vendor, other, 0o644))
	st.Must(t, os.Chtimes(vendor, info.ModTime(), info.ModTime()))
	check("a replacement that keeps the modification time")
	st.Must(t, os.WriteFile(vendor, []byte("text"), 0o644))
	check("a file became malformed")
	_, err = s.Revoke("debian-archive-keyring")
	st.Must(t, err)
	check("a revocation")
	st.Must(t, os.Remove(s.Root+packagedKeyring))
	check("a removal")
}

func TestFingerprints_DoNotParseUnchangedFiles(t *testing.T) {
	s := newStore(t)
	parsing := testing.AllocsPerRun(5, func() { _, _ = s.ListWithRevoked() })
	if got := testing.AllocsPerRun(5, func() { s.Fingerprints() }); got > parsing/2 {
		t.Errorf("got %.0f allocations, want less than half of the %.0f that parsing takes", got, parsing)
	}
}
