package credentials

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/store"
)

var publicKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public()

func must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newLedger(t rapid.TB) Ledger {
	ca, err := pki.NewAuthority("test", time.Now().AddDate(-1, 0, 0))
	must(t, err)
	local := store.New(store.Options{})
	return Ledger{Records: records.Store{Local: local, Proposer: store.NewLocal(local)}, Authority: func() (*pki.Authority, error) { return ca, nil }}
}

func setProfile(t *testing.T, l Ledger, profile security.Profile) {
	must(t, l.Records.Write(t.Context(), map[string]any{security.Key: security.Record{Settings: security.Settings{Profile: profile}}}))
}

func subjectOf(t rapid.TB, certPEM []byte) Identity {
	leaf, err := pki.ParseCert(certPEM)
	must(t, err)
	return Identity{leaf.Subject.CommonName, leaf.Subject.Organization}
}

func request(user string, source Source, lifetime time.Duration) Request {
	return Request{User: user, Groups: []string{"dev"}, Source: source, PublicKey: publicKey, Lifetime: lifetime}
}

// The model knows no time and no records: a certificate is valid until its own user is next revoked.
func TestProperty_CertificateIsValidUntilItsUserIsRevoked(t *testing.T) {
	users := rapid.SampledFrom([]string{"ann", "Ann", "ann/1", "ann%2F1", "system:node:a", "system:node:a.b", "Ünal"})
	property.Check(t, 60, func(t *rapid.T) {
		type issued struct {
			Identity
			valid bool
		}
		l, ctx := newLedger(t), t.Context()
		var all []issued
		for _, user := range rapid.SliceOfN(users, 1, 4).Draw(t, "users of an earlier release") {
			all = append(all, issued{Identity{user, []string{"dev"}}, true})
		}
		t.Repeat(map[string]func(*rapid.T){
			"issue with the groups of any certificate": func(t *rapid.T) {
				r := request(users.Draw(t, "user"), FromCommand, time.Hour)
				r.Groups = rapid.SampledFrom(all).Draw(t, "model").Groups
				certPEM, err := l.Issue(ctx, r)
				must(t, err)
				subject := subjectOf(t, certPEM)
				if got := subject.PlainGroups(); !slices.Equal(got, []string{"dev"}) || len(subject.Groups) > 2 {
					t.Fatalf("got the groups %q, want dev and at most one series", subject.Groups)
				}
				recorded, err := l.CertificatesOf(r.User)
				must(t, err)
				if len(recorded) == 0 || slices.ContainsFunc(recorded, func(c Certificate) bool { return c.User != r.User }) {
					t.Fatalf("got the records %v, want only and at least one of %q", recorded, r.User)
				}
				all = append(all, issued{subject, true})
			},
			"renew": func(t *rapid.T) {
				old := rapid.SampledFrom(all).Draw(t, "certificate")
				r := request(old.User, FromCSR, time.Hour)
				r.Groups, r.Requester = old.Groups, &old.Identity
				certPEM, err := l.Issue(ctx, r)
				if errors.Is(err, ErrRevoked) == old.valid {
					t.Fatalf("got %v for the renewal of %+v", err, old)
				}
				if old.valid {
					all = append(all, issued{subjectOf(t, certPEM), true})
				}
			},
			"revoke": func(t *rapid.T) {
				user := users.Draw(t, "user")
				must(t, l.Revoke(ctx, user))
				for i := range all {
					all[i].valid = all[i].valid && all[i].User != user
				}
			},
			"prune with a wrong clock": func(t *rapid.T) {
				must(t, l.Prune(ctx, time.Now().AddDate(rapid.IntRange(-5, 5).Draw(t, "years"), 0, 0)))
			},
			"": func(t *rapid.T) {
				for _, c := range all {
					if err := Check(l.Records, c.Identity); (err == nil) != c.valid || !c.valid && !errors.Is(err, ErrRevoked) {
						t.Fatalf("got %v for %+v", err, c)
					}
				}
			},
		})
	})
}

func TestSign_RevocationDuringTheSignature(t *testing.T) {
	for name, requester := range map[string]*Identity{"renewal": {User: "ann"}, "new certificate": nil} {
		l, revoked := newLedger(t), false
		ca, err := l.Authority()
		must(t, err)
		certPEM, err := l.Sign(t.Context(), Request{User: "ann", Requester: requester}, func(groups []string) ([]byte, error) {
			if !revoked {
				revoked = true
				must(t, l.Revoke(t.Context(), "ann"))
			}
			return ca.IssueFor(pki.Leaf{CommonName: "ann", Organizations: groups}, publicKey, time.Now())
		})
		switch {
		case requester != nil && (certPEM != nil || !errors.Is(err, ErrRevoked)):
			t.Errorf("%s: got %v, want no certificate", name, err)
		case requester == nil:
			must(t, err)
			must(t, Check(l.Records, subjectOf(t, certPEM)))
		}
	}
}

func TestRevoke_Admin(t *testing.T) {
	l, masters := newLedger(t), Identity{AdminUser, []string{"system:masters"}}
	ownGroup := Identity{"alice", []string{admincredential.Group}}
	must(t, Check(l.Records, ownGroup))
	if err := l.Revoke(t.Context(), AdminUser); err == nil {
		t.Error("got no error before hardening, when the peers could not get valid kubeconfigs again")
	}

	setProfile(t, l, security.Standard)
	first := Identity{AdminUser, admincredential.Series{}.Groups()}
	must(t, errors.Join(Check(l.Records, first), Check(l.Records, masters)))
	if err := Check(l.Records, ownGroup); !errors.Is(err, ErrRevoked) {
		t.Errorf("got %v for the admin group without a series, want it refused after hardening", err)
	}
	must(t, l.Revoke(t.Context(), AdminUser))
	for _, old := range []Identity{first, masters} {
		if err := Check(l.Records, old); !errors.Is(err, ErrRevoked) {
			t.Errorf("got %v for %v, want it revoked", err, old)
		}
	}
	var series admincredential.Series
	_, err := l.Records.Get(admincredential.Key, &series)
	must(t, err)
	must(t, Check(l.Records, Identity{AdminUser, series.Groups()})) // A peer signs this with only its copy of the series.

	setProfile(t, l, security.Legacy)
	must(t, Check(l.Records, masters))
}

func TestReservedUsers_AreNeitherIssuedNorRevoked(t *testing.T) {
	l := newLedger(t)
	for _, user := range []string{BreakGlassUser, kubeletClientUser} {
		_, issueErr := l.Issue(t.Context(), request(user, FromCommand, time.Hour))
		if revokeErr := l.Revoke(t.Context(), user); !errors.Is(issueErr, ErrReserved) || !errors.Is(revokeErr, ErrReserved) {
			t.Errorf("%s: got %v and %v, want both refused", user, issueErr, revokeErr)
		}
	}
}

func TestRecords_AreBounded(t *testing.T) {
	l := newLedger(t)
	want := func(when string, count int) {
		t.Helper()
		if all, err := l.Certificates(); err != nil || len(all) != count {
			t.Errorf("%s: got %d records and %v, want %d", when, len(all), err, count)
		}
	}
	certPEM, err := l.Issue(t.Context(), request("ann", FromCommand, 90*24*time.Hour))
	must(t, err)
	leaf, err := pki.ParseCert(certPEM)
	must(t, err)
	must(t, l.Observe(t.Context(), leaf))
	if all, err := l.Certificates(); err != nil || all[0].Source != FromCommand {
		t.Errorf("got %+v and %v, want a use to leave the record alone", all, err)
	}
	for i := range 3 * (maxPerSource + 5) {
		_, err := l.Issue(t.Context(), request([]string{"ann", "bob", "cid"}[i%3], FromLogin, 10*time.Hour))
		must(t, err)
	}
	want("after many logins", 3*maxPerSource+1)
	must(t, l.Prune(t.Context(), time.Now().Add(keepExpired)))
	want("soon after their expiry", 3*maxPerSource+1)
	must(t, l.Prune(t.Context(), time.Now().Add(11*time.Hour+keepExpired)))
	want("a day after their expiry", 1)
}

func withRevocations(t testing.TB, count int) records.Store {
	l := newLedger(t)
	for i := range count {
		must(t, l.Revoke(t.Context(), fmt.Sprint("user-", i)))
	}
	return l.Records
}

func TestCheck_AllocatesNoMoreWithManyRevocations(t *testing.T) {
	allocations := func(s records.Store) float64 {
		return testing.AllocsPerRun(100, func() { must(t, Check(s, Identity{User: "user-5000x"})) })
	}
	if none, many := allocations(withRevocations(t, 0)), allocations(withRevocations(t, 10_000)); many > none {
		t.Errorf("got %v allocations with 10,000 revocations, want at most the %v without any", many, none)
	}
}

func BenchmarkCheck(b *testing.B) {
	for _, count := range []int{0, 10_000} {
		b.Run(fmt.Sprint(count, " revocations"), func(b *testing.B) {
			s := withRevocations(b, count)
			for b.Loop() {
				if err := Check(s, Identity{User: "user-5000x"}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
