package signingkeys

import (
	"testing"

	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestStore_DryRunKeepsTheKeys(t *testing.T) {
	s := newStore(t)
	s.DryRun = true
	_, _, err := s.Replace("tripod-archive-keyring", s.Root+"/new.gpg")
	st.Must(t, err)
	wantKeys(t, s, "tripod-archive-keyring=tripod debian-archive-keyring=system vendor=application")
	if _, err := s.Revoke("absent"); err == nil {
		t.Error("got success for an unknown key, want an error")
	}
}
