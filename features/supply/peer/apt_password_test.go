package peer

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

func newTestPasswords() aptPasswords {
	local := store.New(store.Options{})
	return aptPasswords{records: records.Store{Local: local, Proposer: store.NewLocal(local)}, derive: func(purpose string) ([][]byte, error) {
		secret := sha256.Sum256([]byte(purpose))
		return [][]byte{secret[:]}, nil
	}}
}

// A node's password is valid until the next removal of a node. A setup script's is also valid during its grace period.
func TestProperty_AptPasswordsEndWithRemovals(t *testing.T) {
	type issued struct {
		password string
		removals int
		graceEnd time.Time
	}
	ctx := t.Context()
	property.Check(t, 30, func(t *rapid.T) {
		p, now, removals := newTestPasswords(), time.Unix(1_800_000_000, 0), 0
		var all []issued
		issue := func(t *rapid.T, password string, err error, graceEnd time.Time) {
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, issued{password, removals, graceEnd})
		}
		t.Repeat(map[string]func(*rapid.T){
			"node":  func(t *rapid.T) { password, err := p.forNodes(); issue(t, password, err, time.Time{}) },
			"setup": func(t *rapid.T) { password, err := p.forSetup(now); issue(t, password, err, now.Add(setupGrace)) },
			"wait":  func(t *rapid.T) { now = now.Add(time.Duration(rapid.IntRange(1, 70).Draw(t, "minutes")) * time.Minute) },
			"revoke": func(t *rapid.T) {
				user := rapid.SampledFrom([]string{"ann", credentials.NodePrefix + "a", credentials.NodePrefix + "b"}).Draw(t, "user")
				if err := (credentials.Ledger{Records: p.records}).Revoke(ctx, user); err != nil {
					t.Fatal(err)
				}
				if user != "ann" {
					removals++
				}
			},
			"": func(t *rapid.T) {
				for _, i := range all {
					if got, want := p.admitsNode(i.password, now), i.removals == removals || now.Before(i.graceEnd); got != want {
						t.Fatalf("%+v after %d removals at %v: got %t, want %t", i, removals, now, got, want)
					}
					if parts := strings.Split(i.password, setupSeparator); len(parts) == 3 && p.admitsNode("x9"+parts[1]+"x"+parts[2], now) {
						t.Fatal("a password with a changed expiry time is valid")
					}
				}
			},
		})
	})
}

// Hosts and peers of 0.2.0 derive this password.
func TestAptPassword_UnchangedWithoutRemovals(t *testing.T) {
	want := sha256.Sum256([]byte("the password of apt"))
	if got, err := newTestPasswords().forNodes(); err != nil || got != hex.EncodeToString(want[:]) {
		t.Errorf("got %s and %v, want %x", got, err, want)
	}
}
