package kubeconfig

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestRenewFile_DoesNotReviveEndedAccess(t *testing.T) {
	for name, c := range map[string]struct {
		group           string
		age             time.Duration
		trustedAfterCAs int // the generations that are trusted after a rotation; 0 for no rotation
		withoutKey      bool
		wantError       string
	}{
		"due":                           {group: mastersGroup, age: 50 * day},
		"rotated":                       {group: "dev", trustedAfterCAs: 2},
		"expired":                       {group: "dev", age: 100 * day, wantError: "expired"},
		"retired":                       {group: "dev", trustedAfterCAs: 1, wantError: "retired CA"},
		"system:masters of an older CA": {group: mastersGroup, trustedAfterCAs: 2, wantError: mastersGroup},
		"without the key":               {group: "dev", age: 50 * day, withoutKey: true, wantError: "private key"},
	} {
		t.Run(name, func(t *testing.T) {
			now, path := time.Now(), filepath.Join(t.TempDir(), "ann.yaml")
			p, generations := newPeer(t, now)
			file, err := p.New("ann", []string{c.group}, 90*day, now.Add(-c.age))
			requireNoError(t, err)
			if c.withoutKey {
				parsed, err := parse(file)
				requireNoError(t, err)
				file, err = replaceBase64Value(file, parsed.Users[0].User.Key, []byte("not a key"))
				requireNoError(t, err)
			}
			if c.trustedAfterCAs > 0 {
				next, err := pki.NextGeneration(generations, now)
				requireNoError(t, err)
				_, err = p.pki.Adopt([]pki.Generation{next, generations[0]}[:c.trustedAfterCAs], now)
				requireNoError(t, err)
			}
			requireNoError(t, os.WriteFile(path, file, 0o600))
			unconfirmed, err := p.RenewUserFile(path, now, false)
			changed := unconfirmed.Changed
			if changed != (c.wantError == "") || !changed && (err == nil || !strings.Contains(err.Error(), c.wantError)) {
				t.Fatalf("got changed=%t, %v, want the error %q", changed, err, c.wantError)
			}
			if changed {
				return
			}
			renewal, err := p.RenewUserFile(path, now, true)
			if renewal.Changed == c.withoutKey || renewal.Changed && renewal.Issued[0].User != "ann" {
				t.Errorf("confirmed: got %+v, %v, want a certificate for ann only if the file has the key", renewal, err)
			}
		})
	}
}

func TestRefreshAdmin_RenewsExpiredFileWithoutConfirmation(t *testing.T) {
	now, path := time.Now(), filepath.Join(t.TempDir(), "admin.kubeconfig")
	p, _ := newPeer(t, now)
	requireNoError(t, p.WriteAdmin(path, now))
	if changed, err := p.RefreshAdmin(path, now.Add(400*day)); !changed || err != nil {
		t.Errorf("got changed=%t, %v, want a renewal", changed, err)
	}
}
