package witness

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

var lease = fencing.LeaseRef{Node: "a", Lease: "1"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string) *Witness {
	t.Helper()
	w, err := Open(filepath.Join(dir, "witness.json"), func() time.Duration { return time.Hour })
	must(t, err)
	return w
}

func renews(w *Witness, node, id string) bool {
	return w.Renew(node, fencing.RenewRequest{Lease: lease.Lease, WitnessID: id}).Renewed
}

func TestWitness_NeverRenewsARevokedLeaseAgain(t *testing.T) {
	dir := t.TempDir()
	w := open(t, dir)
	must(t, w.Revoke(lease))
	if restarted := open(t, dir); renews(restarted, "a", w.ID()) || !renews(restarted, "b", w.ID()) {
		t.Error("after a restart, the witness must refuse only the revoked lease")
	}
	must(t, os.WriteFile(w.path, []byte("{"), 0o600))
	if renews(open(t, dir), "a", w.ID()) {
		t.Error("the witness renewed the lease after its file was damaged")
	}
}

func TestWitness_FailingDiskConfirmsNoRevocationButRenews(t *testing.T) {
	w := open(t, t.TempDir())
	must(t, errors.Join(os.Remove(w.path), os.Mkdir(w.path, 0o700)))
	if err := w.Revoke(lease); err == nil || w.Status(lease).Revoked || !renews(w, "b", w.ID()) {
		t.Errorf("got %v and %+v, want an error, no revocation, and renewals for other nodes", err, w.Status(lease))
	}
	must(t, errors.Join(os.Remove(w.path), w.Revoke(lease)))
	if !w.Status(lease).Revoked {
		t.Error("the lease is not revoked after the disk has recovered")
	}
}

func TestHandler_AuthorizesByCertificate(t *testing.T) {
	const valid = `{"node":"a","lease":"1"}`
	node := pkix.Name{CommonName: "system:node:b", Organization: []string{"system:nodes"}}
	for _, c := range []struct {
		client pkix.Name
		body   string
		want   [3]int
	}{
		{node, valid, [3]int{200, 403, 403}},
		{node, "{}", [3]int{400, 403, 403}},
		{pkix.Name{CommonName: controlPlaneUser}, valid, [3]int{403, 200, 200}},
		{pkix.Name{CommonName: controlPlaneUser}, strings.Repeat(" ", 1024) + valid, [3]int{403, 400, 400}},
		{pkix.Name{CommonName: "system:node:b"}, valid, [3]int{403, 403, 403}},
		{pkix.Name{CommonName: "admin", Organization: []string{"system:masters"}}, valid, [3]int{403, 403, 403}},
	} {
		w := open(t, t.TempDir())
		for i, path := range []string{fencing.RenewRoute.Path, fencing.StatusRoute.Path, fencing.RevokeRoute.Path} {
			request, response := httptest.NewRequest(http.MethodPost, path, strings.NewReader(c.body)), httptest.NewRecorder()
			request.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{Subject: c.client}}}}
			w.Handler().ServeHTTP(response, request)
			if revoked := w.Status(lease).Revoked; response.Code != c.want[i] || revoked != (path == fencing.RevokeRoute.Path && c.want[i] == 200) {
				t.Errorf("%s at %s: got %d, want %d; revoked: %v", c.client, path, response.Code, c.want[i], revoked)
			}
		}
	}
}
