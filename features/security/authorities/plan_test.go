package authorities

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const day = 24 * time.Hour

// caGenerationsWithAges returns CA generations of the given ages, newest first.
func caGenerationsWithAges(t *testing.T, now time.Time, ago ...time.Duration) []pki.Generation {
	t.Helper()
	var all []pki.Generation
	for i := len(ago) - 1; i >= 0; i-- {
		var g pki.Generation
		var err error
		if all == nil {
			g, err = pki.FirstGeneration(now.Add(-ago[i]))
		} else {
			g, err = pki.NextGeneration(all, now.Add(-ago[i]))
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append([]pki.Generation{g}, all...)
	}
	return all
}

func TestNext_StepForEachState(t *testing.T) {
	now := time.Now()
	one := caGenerationsWithAges(t, now, day)
	two := caGenerationsWithAges(t, now, day, 300*day)
	old := caGenerationsWithAges(t, now, 8*365*day+day)
	done := caGenerationsWithAges(t, now, 400*day, 500*day)
	restored := caGenerationsWithAges(t, now, day, 2*day)
	alone, err := pki.RetireOlder(two, now.Add(-day))
	if err != nil || len(alone.Bundle.SAPub) == 0 {
		t.Fatalf("got no old token keys (%v), want them kept for pods", err)
	}
	ending := []pki.Generation{alone}
	cl := peer.DefaultCluster()
	moved := cl
	moved.VIP = "192.0.2.10"
	doc := func(a []pki.Generation, enc string) *seal.Contents {
		return &seal.Contents{Format: 1, Cluster: cl, Authorities: a, Encryption: []byte(enc), Recovery: []string{"age1x"}}
	}
	gained := doc(one, "")
	gained.Cluster = cl.WithNetworks(networks.Default(networks.IPv4, networks.IPv6))
	for _, c := range []struct {
		name string
		seen Observation
		want string // a substring of Step.What; empty for no step
	}{
		{"no document, follower", Observation{Known: one}, ""},
		{"no document, leader", Observation{Leading: true, Known: one}, "created the sealed document"},
		{"steady state", Observation{Leading: true, Known: one, Document: doc(one, "")}, ""},
		{"the leader has not applied a new IP family yet", Observation{Leading: true, Known: one, Document: gained}, ""},
		{"restored snapshot predates an IP family", Observation{Leading: true, Known: one, Cluster: gained.Cluster, Document: doc(one, "")}, "an IP family"},
		{"restored snapshot predates an IP family, follower", Observation{Known: one, Cluster: gained.Cluster, Document: doc(one, "")}, "an IP family"},
		{"other peers have rotated", Observation{Known: two[1:], Document: doc(two, "")}, "generation 2 issues"},
		{"other peers have retired the first", Observation{Known: two, Document: doc(two[:1], "")}, "generation 2 issues"},
		{"restored snapshot predates the rotation", Observation{Known: restored, Document: doc(restored[1:], "")}, "CAs that are newer"},
		{"a different second generation was created after the restore", Observation{Known: restored, Document: doc(append(caGenerationsWithAges(t, now, time.Hour, day)[:1:1], restored[1]), "")}, "CAs that are newer"},
		{"the encryption keys changed", Observation{Leading: true, Known: one, Document: doc(one, "a"), Encryption: []byte("b")}, "updated the sealed document"},
		{"this leader has no encryption keys", Observation{Leading: true, Known: one, Document: doc(one, "a")}, ""},
		{"the virtual IP changed", Observation{Leading: true, Known: one, Document: doc(one, ""), Cluster: moved}, "updated the sealed document"},
		{"rotation due", Observation{Leading: true, Known: old, Document: doc(old, "")}, "next generation"},
		{"rotation due, follower", Observation{Known: old, Document: doc(old, "")}, ""},
		{"rotation due, a peer has not reported", Observation{Leading: true, Known: old, Document: doc(old, ""), Behind: []string{"c"}}, ""},
		{"old certificates are still valid", Observation{Leading: true, Patient: true, Known: two, Document: doc(two, "")}, ""},
		{"old certificates expired", Observation{Leading: true, Patient: true, Known: done, Document: doc(done, "")}, "retired"},
		{"old certificates expired, clock not trusted", Observation{Leading: true, Known: done, Document: doc(done, "")}, ""},
		{"old certificates expired, a node still holds one", Observation{Leading: true, Patient: true, Known: done, Document: doc(done, ""), Users: map[int][]string{1: {"node n"}}}, ""},
		{"pods have new tokens after a retirement", Observation{Leading: true, Patient: true, Known: ending, Document: doc(ending, "")}, "pods have new tokens"},
		{"pods have new tokens, clock not trusted", Observation{Leading: true, Known: ending, Document: doc(ending, "")}, ""},
		{"other peers have removed the old token key", Observation{Known: ending, Document: doc(two[:1], "")}, "generation 2 issues"},
	} {
		c.seen.Now = now
		if c.seen.Cluster == (peer.Cluster{}) {
			c.seen.Cluster = cl
		}
		s := Next(c.seen)
		if c.want == "" && s.What != "" || !strings.Contains(s.What, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, s.What, c.want)
		}
		if d := c.seen.Document; s.Write != nil && d != nil && (len(s.Write.Recovery) != 1 || len(s.Write.Encryption) < len(d.Encryption)) {
			t.Errorf("%s: the document lost its recovery key or encryption keys", c.name)
		}
	}
}
