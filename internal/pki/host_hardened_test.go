package pki

import (
	"crypto/tls"
	"slices"
	"testing"
	"time"
)

func TestEnsureHost_HardenedKubeletClientHasNoGroup(t *testing.T) {
	d, h := newDir(t)
	for _, h.Hardened = range []bool{false, true} {
		_, err := EnsureHost(d, h, time.Now())
		noError(t, err)
		pair, err := tls.LoadX509KeyPair(d.KubeletClient().Cert, d.KubeletClient().Key)
		noError(t, err)
		if got := slices.Contains(pair.Leaf.Subject.Organization, "system:masters"); got == h.Hardened {
			t.Errorf("hardened=%t: got system:masters=%t, want %t", h.Hardened, got, !got)
		}
	}
}
