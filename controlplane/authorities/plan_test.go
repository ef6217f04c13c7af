package authorities

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/pki"
)

const day = 24 * time.Hour

// made are generations that were made so long ago, the newest first.
func made(t *testing.T, now time.Time, ago ...time.Duration) []pki.Generation {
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

func TestTheNextStepFollowsFromWhatIsSeen(t *testing.T) {
	now := time.Now()
	one := made(t, now, day)
	two := made(t, now, day, 300*day)
	old := made(t, now, 8*365*day+day)
	done := made(t, now, 400*day, 500*day)
	restored := made(t, now, day, 2*day)
	alone, err := pki.Alone(two, now.Add(-day))
	if err != nil || len(alone.Bundle.SAPub) == 0 {
		t.Fatalf("pods lose their tokens, %v", err)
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
		seen Seen
		want string // of What; empty for nothing
	}{
		{"upgraded: nothing sealed yet, and others lead", Seen{Known: one}, ""},
		{"upgraded: nothing sealed yet", Seen{Leading: true, Known: one}, "sealed into"},
		{"all is well", Seen{Leading: true, Known: one, Document: doc(one, "")}, ""},
		{"a family that the leader has not taken up yet stays", Seen{Leading: true, Known: one, Document: gained}, ""},
		{"a snapshot of before a family was restored", Seen{Leading: true, Known: one, Cluster: gained.Cluster, Document: doc(one, "")}, "a family"},
		{"that on a bare host, which leads", Seen{Known: one, Cluster: gained.Cluster, Document: doc(one, "")}, "a family"},
		{"other peers have rotated", Seen{Known: two[1:], Document: doc(two, "")}, "generation 2 of the authorities issues"},
		{"other peers have retired the first", Seen{Known: two, Document: doc(two[:1], "")}, "generation 2 of the authorities issues"},
		{"a snapshot of before the rotation was restored", Seen{Known: restored, Document: doc(restored[1:], "")}, "put back"},
		{"and another second generation was made since", Seen{Known: restored, Document: doc(append(made(t, now, time.Hour, day)[:1:1], restored[1]), "")}, "put back"},
		{"the encryption keys changed", Seen{Leading: true, Known: one, Document: doc(one, "a"), Encryption: []byte("b")}, "up to date"},
		{"this leader has no encryption keys", Seen{Leading: true, Known: one, Document: doc(one, "a")}, ""},
		{"the virtual address changed", Seen{Leading: true, Known: one, Document: doc(one, ""), Cluster: moved}, "up to date"},
		{"a fifth of the life is left", Seen{Leading: true, Known: old, Document: doc(old, "")}, "next generation"},
		{"the same, and others lead", Seen{Known: old, Document: doc(old, "")}, ""},
		{"the same with a peer of an older version", Seen{Leading: true, Known: old, Document: doc(old, ""), Behind: []string{"c"}}, ""},
		{"the first one's certificates live", Seen{Leading: true, Patient: true, Known: two, Document: doc(two, "")}, ""},
		{"they have ended", Seen{Leading: true, Patient: true, Known: done, Document: doc(done, "")}, "retired"},
		{"they have ended, says a clock that may be wrong", Seen{Leading: true, Known: done, Document: doc(done, "")}, ""},
		{"they have ended, and a node was not told", Seen{Leading: true, Patient: true, Known: done, Document: doc(done, ""), Users: map[int][]string{1: {"node n"}}}, ""},
		{"pods have new tokens after a retirement", Seen{Leading: true, Patient: true, Known: ending, Document: doc(ending, "")}, "pods have new tokens"},
		{"they have, says a clock that may be wrong", Seen{Leading: true, Known: ending, Document: doc(ending, "")}, ""},
		{"other peers have ended the old token key", Seen{Known: ending, Document: doc(two[:1], "")}, "generation 2 of the authorities issues"},
	} {
		c.seen.Now = now
		if c.seen.Cluster == (peer.Cluster{}) {
			c.seen.Cluster = cl
		}
		s := Next(c.seen)
		if c.want == "" && s.What != "" || !strings.Contains(s.What, c.want) {
			t.Errorf("%s: %q, want %q", c.name, s.What, c.want)
		}
		if d := c.seen.Document; s.Write != nil && d != nil && (len(s.Write.Recovery) != 1 || len(s.Write.Encryption) < len(d.Encryption)) {
			t.Errorf("%s: the document lost something", c.name)
		}
	}
}
