package joinclock

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
)

const year = 365 * 24 * time.Hour

// startCluster returns TOKEN@HOST of a server whose clock is off by offset, with a certificate of the given age.
func startCluster(t *testing.T, offset, age time.Duration, otherCA bool) string {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	issued := time.Now().Add(offset - age)
	ca, err := pki.NewAuthority("test", issued)
	must(err)
	cert, key, err := ca.Issue(pki.Leaf{Server: true, DNSNames: []string{pki.ServerName}}, issued)
	must(err)
	pair, err := tls.X509KeyPair(cert, key)
	must(err)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(offset).UTC().Format(http.TimeFormat))
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	t.Cleanup(server.Close)
	if otherCA {
		ca, err = pki.NewAuthority("test", issued)
		must(err)
	}
	token, err := pki.NewToken(pki.RoleNode, pki.HashCA(ca.Cert))
	must(err)
	return token.Word() + "@" + server.Listener.Addr().String()
}

func TestOffer_NeedsConsentAndAnAuthenticatedCluster(t *testing.T) {
	for name, c := range map[string]struct {
		offset, age                       time.Duration
		answer                            string
		flag, otherCA, synchronized, want bool
	}{
		"flag":                {offset: 15 * year, flag: true, want: true},
		"yes":                 {offset: -3 * year, answer: "Y\n", want: true},
		"default answer":      {offset: time.Hour, answer: "\n"},
		"small offset":        {offset: 20 * time.Second, flag: true},
		"another cluster":     {offset: time.Hour, flag: true, otherCA: true},
		"expired certificate": {offset: time.Hour, flag: true, age: 2 * year},
		"synchronized host":   {offset: time.Hour, flag: true, synchronized: true},
	} {
		var steps []time.Duration
		o := Options{SetClock: c.flag, Ask: func(string) bool { return c.answer == "Y\n" }, Out: io.Discard}
		got, err := o.offer(t.Context(), startCluster(t, c.offset, c.age, c.otherCA), c.synchronized, func(_ context.Context, to time.Time) error {
			steps = append(steps, time.Until(to))
			return nil
		})
		if got != c.want || (len(steps) > 0) != c.want || (err != nil) != c.synchronized || c.want && (steps[0]-c.offset).Abs() > requestTimeout {
			t.Errorf("%s: got set=%v, the steps %v and %v, want set=%v by %v", name, got, steps, err, c.want, c.offset)
		}
	}
}

func TestOffer_OnlyWarnsOnASynchronizedHostWithoutTheFlag(t *testing.T) {
	var out strings.Builder
	o := Options{Ask: func(string) bool { return true }, Out: &out}
	set, err := o.offer(t.Context(), startCluster(t, time.Hour, 0, false), true, func(context.Context, time.Time) error { return nil })
	if set || err != nil || !strings.HasPrefix(out.String(), "warning:") {
		t.Errorf("got set=%v, %v and the output %q, want only a warning", set, err, out.String())
	}
}
