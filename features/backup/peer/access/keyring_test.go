package access

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
)

func TestAdoptPassword_NeedsProofOfOriginOrConsent(t *testing.T) {
	p, other := newTestPeer(t, "", 1), newTestPeer(t, "", 2)
	keys, err := loadKeyring(p.peer)
	must(t, err)
	publicOnly := seal.Contents{Authorities: other.document.Authorities, Recovery: p.document.Recovery}
	otherCAs := publicOnly
	otherCAs.RecoveryAuthentication = p.document.RecoveryAuthentication
	password := catalog.NewPassword()
	for name, c := range map[string]struct {
		sealedFor seal.Contents
		content   sitebackup.Secret
		allow     bool
		wantError string
	}{
		"this cluster under 0.2.0":      {sealedFor: seal.Contents{Authorities: p.document.Authorities, Recovery: p.document.Recovery}, content: password},
		"this cluster with other CAs":   {sealedFor: otherCAs, content: password},
		"only the public key":           {sealedFor: publicOnly, content: password, wantError: "--allow-unauthenticated"},
		"the public key, with the flag": {sealedFor: publicOnly, content: password, allow: true},
		"another cluster":               {sealedFor: other.document, content: password, allow: true, wantError: "does not open"},
		"a snapshot of this cluster":    {sealedFor: p.document, content: sitebackup.Secret(strings.Repeat("\x00", 4096)), allow: true, wantError: catalog.ErrCorrupt.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			to, err := c.sealedFor.Recipients()
			must(t, err)
			sealed, err := catalog.SealPassword(c.content, to...)
			must(t, err)
			got, err := keys.adoptPassword(sitebackup.Marker{ID: "a", SealedPassword: sealed}, sitebackup.InitRequest{RecoveryKey: p.key, AllowUnauthenticated: c.allow})
			if c.wantError != "" {
				wantError(t, err, c.wantError)
				return
			}
			must(t, err)
			if got != password {
				t.Error("got another password, want the marker's")
			}
		})
	}
}

func TestSave_ResealsAPasswordThatLacksAuthentication(t *testing.T) {
	p, password := newTestPeer(t, "", 1), catalog.NewPassword()
	keys, err := loadKeyring(p.peer)
	must(t, err)
	keys.document.RecoveryAuthentication = nil // as a leader with 0.2.0 reads the document
	before, err := keys.save(t.Context(), "a", password)
	must(t, err)
	keys, err = loadKeyring(p.peer)
	must(t, err)
	after, err := keys.save(t.Context(), "a", password)
	must(t, err)
	if bytes.Equal(before, after) {
		t.Error("got the password as 0.2.0 has sealed it, want it resealed")
	}
}
