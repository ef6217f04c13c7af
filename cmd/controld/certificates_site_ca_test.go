package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
)

func TestStatus_SiteCAWarnings(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		lifetime, left, caLeft int // days
		want                   string
	}{
		{1825, 400, 3000, "<nil>"},
		{1825, 360, 3000, `"CN=Root" of the site's chain expires`},
		{365, 360, 3000, "<nil>"},
		{365, 120, 3000, "csr --renew"},
		{90, 89, 3000, "csr --renew"},
		{365, -1, 3000, "expired on"},
		{1825, 1000, 700, "does not rotate them automatically"},
	} {
		site := peer.SiteCertificate{Subject: "CN=Root", Starts: now.AddDate(0, 0, c.left-c.lifetime), Ends: now.AddDate(0, 0, c.left)}
		st := peer.Status{Ready: true, Leader: "host1", Authorities: peer.AuthoritiesStatus{Ends: now.AddDate(0, 0, c.caLeft), SiteCertificate: site}}
		if got := fmt.Sprint(inspect.StatusError(withWarnings(st))); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s, want %q", c, got, c.want)
		}
	}
}
