package peer

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/apiserver/pkg/apis/audit"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/login/directory/slapdtest"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is the handler with a real directory and a real store.
type rig struct {
	handler
	directory slapdtest.Server
	csr       []byte
	journal   bytes.Buffer

	mu     sync.Mutex
	events []*audit.Event
}

func newRig(t *testing.T) *rig {
	ca, err := pki.NewAuthority("test", time.Now())
	must(t, err)
	s := store.New(store.Options{})
	r := &rig{directory: slapdtest.Start(t), csr: newCSR(t, elliptic.P256())}
	r.handler = handler{
		config: func() peer.LDAPConfig { return r.directory.Config }, gate: newGate(), log: slog.New(slog.NewTextHandler(&r.journal, nil)),
		ledger: credentials.Ledger{Records: records.Store{Local: s, Proposer: store.NewLocal(s)}, Authority: func() (*pki.Authority, error) { return ca, nil }},
		audit: func(e *audit.Event) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.events = append(r.events, e)
		},
	}
	t.Cleanup(func() {
		events, err := json.Marshal(r.events)
		must(t, err)
		if recorded := r.journal.String() + string(events); strings.Contains(recorded, "horse") || strings.Contains(recorded, slapdtest.BindPassword) {
			t.Errorf("got a password in %s", recorded)
		}
	})
	return r
}

// newCSR asks for more than a login gives.
func newCSR(t *testing.T, curve elliptic.Curve) []byte {
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	must(t, err)
	subject := pkix.Name{CommonName: "admin", Organization: []string{"system:masters"}}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: subject, DNSNames: []string{"kubernetes"}}, key)
	must(t, err)
	return csr
}

// post calls the handler directly. The address only labels the request.
func (r *rig) post(address string, body []byte) *httptest.ResponseRecorder {
	request, response := httptest.NewRequest(http.MethodPost, loginapi.LoginRoute.Path, bytes.NewReader(body)), httptest.NewRecorder()
	request.RemoteAddr = address + ":1234"
	request.Header.Set("X-Forwarded-For", rand.Text())
	r.serve(response, request)
	return response
}

func (r *rig) try(address, name, password string) *httptest.ResponseRecorder {
	body, _ := json.Marshal(loginapi.Request{Name: name, Password: password, CSR: r.csr})
	return r.post(address, body)
}

func (r *rig) audited() (lines []string) {
	for _, e := range r.events {
		lines = append(lines, fmt.Sprint(e.User.Username, " ", e.ResponseStatus.Code, " ", e.Annotations[resultAnnotation]))
	}
	return lines
}

func TestLogin_GivesOnlyPrefixedNames(t *testing.T) {
	r := newRig(t)
	for _, name := range []string{"admin", "system:admin"} {
		var response loginapi.Response
		must(t, json.Unmarshal(r.try("127.0.0.1", name, slapdtest.Password).Body.Bytes(), &response))
		leaf, err := pki.ParseCert([]byte(response.Certificate))
		must(t, err)
		groups, lifetime := slices.Sorted(slices.Values(leaf.Subject.Organization)), time.Until(leaf.NotAfter).Round(time.Hour)
		if leaf.Subject.CommonName != "ldap:"+name || !slices.Equal(groups, []string{"ldap:system:masters", "ldap:tripod:admins"}) ||
			len(leaf.DNSNames) > 0 || lifetime != 10*time.Hour {
			t.Errorf("got %s with the names %q for %v, want only the prefixed user and groups for 10h", leaf.Subject, leaf.DNSNames, lifetime)
		}
	}
}

func TestLogin_RefusalsLookAlikeAndAreAudited(t *testing.T) {
	r := newRig(t)
	var answers []string
	for _, attempt := range [][2]string{{"bob", "wrong horse"}, {"bob", ""}, {"locked", slapdtest.Password}, {slapdtest.Password, "bob"}} {
		response := r.try("127.0.0.1", attempt[0], attempt[1])
		answers = append(answers, fmt.Sprint(response.Code, response.Body))
	}
	if answers = slices.Compact(answers); len(answers) != 1 || !strings.HasPrefix(answers[0], "403") {
		t.Errorf("got the answers %q, want one with status 403", answers)
	}
	want := []string{
		"ldap:bob 403 wrong password or disabled account", "ldap:bob 403 empty password",
		"ldap:locked 403 wrong password or disabled account", "system:anonymous 403 unknown name",
	}
	if got := r.audited(); !slices.Equal(got, want) {
		t.Errorf("got the events %q, want %q", got, want)
	}
}

func TestLogin_ParallelGuessesWithManySpellingsShareOneLimit(t *testing.T) {
	for _, spellings := range [][]string{{"alee", "Ann Lee", "ANN  LEE "}, {"nobody", " Nobody"}} {
		r := newRig(t)
		codes := make([]int, 30)
		var guesses sync.WaitGroup
		for i := range codes {
			guesses.Go(func() { codes[i] = r.try(fmt.Sprint("127.0.1.", i), spellings[i%len(spellings)], "wrong").Code })
		}
		guesses.Wait()
		slices.Sort(codes)
		if want := slices.Concat(slices.Repeat([]int{403}, 5), slices.Repeat([]int{429}, 25)); !slices.Equal(codes, want) {
			t.Errorf("%q: got %v, want five checks", spellings, codes)
		}
		if got := r.try("127.0.0.1", spellings[0], slapdtest.Password); got.Code != 429 || !strings.Contains(got.Body.String(), "try again in 15 min") {
			t.Errorf("got %d %s for the right password, want to wait", got.Code, got.Body)
		}
		if got := r.try("127.0.0.1", "bob", slapdtest.Password); got.Code != 200 {
			t.Errorf("got %d %s for another person, want a login", got.Code, got.Body)
		}
	}
}

func TestLogin_AnAddressIsLimitedAndCannotFloodTheLog(t *testing.T) {
	r := newRig(t)
	for i := range 100 {
		want := http.StatusForbidden
		if i >= 20 {
			want = http.StatusTooManyRequests
		}
		if got := r.try("127.0.0.2", fmt.Sprint("name", i), "wrong").Code; got != want {
			t.Fatalf("attempt %d: got %d, want %d", i, got, want)
		}
	}
	if len(r.events) != 21 {
		t.Errorf("got %d events, want 20 failures and one block", len(r.events))
	}
	if got := r.try("127.0.0.3", "bob", slapdtest.Password).Code; got != 200 {
		t.Errorf("got %d from another address, want a login", got)
	}
}

func TestLogin_SuccessesAndOutagesAreNoFailures(t *testing.T) {
	r := newRig(t)
	for _, want := range []int{200, 503} {
		for range 25 {
			if got := r.try("127.0.0.1", "bob", slapdtest.Password); got.Code != want || want == 503 && strings.Contains(got.Body.String(), "127.0.0.1") {
				t.Fatalf("got %d %s, want %d without the directory's address", got.Code, got.Body, want)
			}
		}
		r.directory.Stop()
	}
}

func TestLogin_RefusesBadRequestsWithoutQuotingThem(t *testing.T) {
	r := newRig(t)
	withCSR := func(csr []byte) string {
		body, _ := json.Marshal(loginapi.Request{Name: "bob", Password: slapdtest.Password, CSR: csr})
		return string(body)
	}
	forged := slices.Clone(r.csr)
	forged[len(forged)-1]++
	for _, body := range []string{"", `{"password": horse}`, `{"password": "` + strings.Repeat("horse", 2000) + `"}`, withCSR(nil), withCSR(forged), withCSR(newCSR(t, elliptic.P224()))} {
		if got := r.post("127.0.0.1", []byte(body)); got.Code != 400 || strings.Contains(got.Body.String(), "horse") {
			t.Errorf("%.40s: got %d %s, want status 400", body, got.Code, got.Body)
		}
	}
}

func TestChecker_WarnsUntilTheSettingIsRight(t *testing.T) {
	right, wrong := peer.Default(), peer.Default()
	right.LDAP = slapdtest.Start(t).Config
	wrong.LDAP = right.LDAP
	wrong.LDAP.BindDN = "uid=bob,ou=people,dc=example,dc=com"
	c := &checker{Peer: &feature.Peer{Live: feature.NewLiveConfig(wrong), Identity: peer.Identity{Name: "a"}}}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = c.run(t.Context()) })
	poll.Until(t, time.Minute, "the warning", func() bool {
		return slices.ContainsFunc(c.warnings(), func(w health.Warning) bool { return strings.Contains(w.Message, "refuses ldap.bindDN") })
	})
	c.Live.Set(right)
	poll.Until(t, time.Minute, "the end of the warning", func() bool { return len(c.warnings()) == 0 })
}
