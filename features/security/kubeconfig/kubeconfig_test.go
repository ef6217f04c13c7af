package kubeconfig

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const day = 24 * time.Hour

// newPeer returns a peer of a cluster that was created a year ago.
func newPeer(t *testing.T, now time.Time) (*Peer, []pki.Generation) {
	t.Helper()
	c := peer.Config{StateDir: t.TempDir(), APIPort: 6443}
	if err := peer.WriteIdentity(c.StateDir, peer.Identity{Name: "a", Address: "192.0.2.1", Cluster: peer.Cluster{VIP: "192.0.2.10"}}); err != nil {
		t.Fatal(err)
	}
	g, err := pki.FirstGeneration(now.Add(-365 * day))
	if err != nil {
		t.Fatal(err)
	}
	all := []pki.Generation{g}
	if _, err := pki.Dir(filepath.Join(c.StateDir, "pki")).Adopt(all, now); err != nil {
		t.Fatal(err)
	}
	p, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	return p, all
}

func TestNew_UserAndGroups(t *testing.T) {
	now := time.Now()
	p, _ := newPeer(t, now)
	for _, user := range []string{"ann", "ann.lee@example.org", "yes", "007", `a "b": c`, "Ünal"} {
		f, err := p.New(user, []string{"dev", "ops"}, 90*day, now)
		if err != nil {
			t.Fatal(err)
		}
		c, err := parse(f)
		if err != nil || len(c.Users) != 1 || c.Users[0].Name != user {
			t.Fatalf("%s: got %+v, %v, want one user with that name", user, c, err)
		}
		x, err := pki.ParseCert(c.Users[0].User.Cert)
		if err != nil || x.Subject.CommonName != user || !slices.Equal(x.Subject.Organization, []string{"dev", "ops"}) || x.NotAfter.Sub(now).Round(time.Hour) != 90*day {
			t.Errorf("%s: got subject %v, expiry %v, %v, want the user, its groups and 90 days", user, x.Subject, x.NotAfter, err)
		}
		if !bytes.Contains(f, []byte("\n    server: https://192.0.2.10:6443\n")) {
			t.Errorf("want the virtual IP as the server, got:\n%s", f)
		}
	}
	for _, c := range []struct {
		user, group string
		life        time.Duration
		want        string
	}{
		{"", "dev", day, "a user needs a name"},
		{"ann", "", day, "a group needs a name"},
		{"ann", "dev", 366 * day, "lifetime must be between"},
		{"ann", "dev", 0, "lifetime must be between"},
	} {
		if _, err := p.New(c.user, []string{c.group}, c.life, now); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("user %q, group %q, lifetime %v: got %v, want an error with %q", c.user, c.group, c.life, err, c.want)
		}
	}
}

// Renewal preserves server names, comments and the entries of other clusters.
func TestRenew_PreservesUserEdits(t *testing.T) {
	now := time.Now()
	p, all := newPeer(t, now)
	made, err := p.New("ann", []string{"dev"}, 365*day, now)
	if err != nil {
		t.Fatal(err)
	}
	other, _ := newPeer(t, now)
	foreign, err := other.New("bob", nil, 365*day, now)
	if err != nil {
		t.Fatal(err)
	}
	bob, err := parse(foreign)
	if err != nil {
		t.Fatal(err)
	}
	file := []byte("# mine\r\n" + strings.Replace(string(made), "https://192.0.2.10:6443", "https://kube.example.org", 1) +
		strings.TrimPrefix(string(foreign[bytes.Index(foreign, []byte("- name: bob\n  user")):]), ""))
	if same, err := p.Renew(file, now.Add(100*day)); err != nil || !bytes.Equal(same, file) {
		t.Errorf("renewed before it is due: %v", err)
	}
	check := func(what string, got []byte, at time.Time) {
		t.Helper()
		c, err := parse(got)
		if err != nil || len(c.Users) != 2 || !bytes.Equal(c.Users[1].User.Cert, bob.Users[0].User.Cert) {
			t.Fatalf("%s: the other cluster's user changed: %v", what, err)
		}
		x, err := pki.ParseCert(c.Users[0].User.Cert)
		if err != nil || x.NotAfter.Sub(at).Round(time.Hour) != 365*day || x.Subject.CommonName != "ann" || x.Subject.Organization[0] != "dev" {
			t.Errorf("%s: got subject %v, expiry %v, %v, want the same subject for another year", what, x.Subject, x.NotAfter, err)
		}
		if !bytes.HasPrefix(got, []byte("# mine\r\n")) || !bytes.Contains(got, []byte("https://kube.example.org")) {
			t.Errorf("%s: the user's edits were lost", what)
		}
	}
	late := now.Add(300 * day)
	got, err := p.Renew(file, late)
	if err != nil {
		t.Fatal(err)
	}
	check("after 300 days", got, late)

	next, err := pki.NextGeneration(all, now)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.pki.Adopt([]pki.Generation{next, all[0]}, now); err != nil {
		t.Fatal(err)
	}
	if got, err = p.Renew(file, now); err != nil {
		t.Fatal(err)
	}
	check("after a rotation", got, now)
	c, err := parse(got)
	if err != nil || bytes.Count(c.Clusters[0].Cluster.CA, []byte("BEGIN")) != 2 {
		t.Errorf("the kubeconfig does not trust both CAs: %v", err)
	}
}

func TestExpiry_ReadFromKubeconfig(t *testing.T) {
	now := time.Now()
	p, _ := newPeer(t, now)
	f, err := p.New("ann", nil, 90*day, now)
	if err != nil {
		t.Fatal(err)
	}
	if e, err := Ends(f); err != nil || e.Sub(now).Round(time.Hour) != 90*day {
		t.Errorf("got %v, %v, want an expiry in 90 days", e, err)
	}
	if e, err := Ends([]byte("users: []")); err != nil || !e.IsZero() {
		t.Errorf("got %v, %v, want the zero time", e, err)
	}
	if _, err := Ends([]byte("\x00")); err == nil {
		t.Error("got no error for an invalid kubeconfig")
	}
}

// A kubeconfig may list one cluster under two addresses, or one user under two names.
func TestRenew_SharedCertificates(t *testing.T) {
	now := time.Now()
	p, all := newPeer(t, now)
	f, err := p.New("ann", nil, 365*day, now)
	if err != nil {
		t.Fatal(err)
	}
	clusters, users := bytes.Index(f, []byte("clusters:\n"))+len("clusters:\n"), bytes.Index(f, []byte("users:\n"))
	twice := slices.Concat(f[:users], f[clusters:users], f[users:], f[users+len("users:\n"):])
	next, err := pki.NextGeneration(all, now)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.pki.Adopt([]pki.Generation{next, all[0]}, now); err != nil {
		t.Fatal(err)
	}
	got, err := p.Renew(twice, now)
	if err != nil {
		t.Fatal(err)
	}
	c, err := parse(got)
	if err != nil || len(c.Clusters) != 2 || len(c.Users) != 2 || !bytes.Equal(c.Clusters[0].Cluster.CA, c.Clusters[1].Cluster.CA) || !bytes.Equal(c.Users[0].User.Cert, c.Users[1].User.Cert) {
		t.Fatalf("got %d clusters, %d users, %v, want two identical entries of each", len(c.Clusters), len(c.Users), err)
	}
	for _, u := range c.Users {
		if _, err := tls.X509KeyPair(u.User.Cert, u.User.Key); err != nil {
			t.Error(err)
		}
		if x, err := pki.ParseCert(u.User.Cert); err != nil || pki.IssuerGeneration(x) != 2 {
			t.Errorf("not renewed: %v", err)
		}
	}
}

// A client's certificate chain ends with the CA certificate. The CA's base64 text is then a substring of the chain's,
// if the preceding length is a multiple of three bytes.
func TestReplace_WholeValuesOnly(t *testing.T) {
	b64 := base64.StdEncoding.EncodeToString
	ca, chain, to := []byte("author"), []byte("leafer"+"author"), []byte("another")
	file := "ca: " + b64(ca) + "\ncert: " + b64(chain) + "\njson: \"" + b64(ca) + "\""
	got, err := replaceBase64Value([]byte(file), ca, to)
	if want := "ca: " + b64(to) + "\ncert: " + b64(chain) + "\njson: \"" + b64(to) + "\""; err != nil || string(got) != want {
		t.Errorf("got\n%s\nwant\n%s\n%v", got, want, err)
	}
	if _, err := replaceBase64Value([]byte("cert: "+b64(chain)), ca, to); err == nil {
		t.Error("a value that is not there was replaced")
	}
}

// A certificate issued under a fast clock is not yet valid once the clock has been corrected.
func TestRenew_ReplacesNotYetValidCertificate(t *testing.T) {
	now := time.Now()
	p, _ := newPeer(t, now)
	f, err := p.New("ann", nil, 365*day, now)
	if err != nil {
		t.Fatal(err)
	}
	for _, clock := range []time.Time{now.Add(300 * day), now} { // the renewal timer fires on each clock change
		if f, err = p.Renew(f, clock); err != nil {
			t.Fatal(err)
		}
	}
	c, err := parse(f)
	if err != nil {
		t.Fatal(err)
	}
	if x, err := pki.ParseCert(c.Users[0].User.Cert); err != nil || x.NotBefore.After(now) {
		t.Errorf("got NotBefore %v, %v, want a time in the past", x.NotBefore, err)
	}
}

// Scripts read the admin kubeconfig with jq, so it must still be JSON after a renewal.
func TestRenew_AdminKubeconfigStaysJSON(t *testing.T) {
	now := time.Now()
	p, _ := newPeer(t, now)
	ca, err := p.pki.Authority()
	if err != nil {
		t.Fatal(err)
	}
	f, err := pki.AdminKubeconfig(ca, "https://192.0.2.10:6443", "admin", now)
	if err != nil {
		t.Fatal(err)
	}
	renewed, err := p.Renew(f, now.Add(300*day))
	if err != nil || bytes.Equal(renewed, f) {
		t.Fatalf("not renewed: %v", err)
	}
	for _, f := range [][]byte{f, renewed} {
		var c struct {
			Clusters []struct{ Cluster struct{ Server string } }
			Users    []struct {
				User struct {
					Cert []byte `json:"client-certificate-data"`
					Key  []byte `json:"client-key-data"`
				}
			}
		}
		if err := json.Unmarshal(f, &c); err != nil || len(c.Clusters) != 1 || c.Clusters[0].Cluster.Server != "https://192.0.2.10:6443" || len(c.Users) != 1 {
			t.Fatalf("got %+v, %v, want JSON with one cluster and one user", c.Clusters, err)
		}
		if _, err := tls.X509KeyPair(c.Users[0].User.Cert, c.Users[0].User.Key); err != nil {
			t.Error(err)
		}
	}
}
