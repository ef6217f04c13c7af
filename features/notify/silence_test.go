package notify

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// A silence is refused with a next step, or it covers the warning of a host that exists, under either of its names.
func TestProperty_AcceptedSilenceCoversAHost(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		name, now := rapid.StringMatching(`(peer|node)[12]`), time.Now()
		hosts := rapid.SliceOfN(name, 1, 3).Draw(t, "hosts")
		hostOf := func(name string) string { return strings.Replace(name, "peer", "node", 1) }
		host := rapid.OneOf(name, rapid.StringN(0, 3, -1)).Draw(t, "host")
		silences, err := Silences{}.Add(SilenceRequest{Code: health.NodeNotReady, Host: host, For: time.Hour}, hosts, now)
		if host != "" && !slices.Contains(hosts, host) {
			if err == nil || !strings.Contains(err.Error(), "controld status") {
				t.Fatalf("got the error %v for an unknown host, want a refusal with a next step", err)
			}
			return
		}
		if w := health.New(health.PeerUnreachable, hostOf(cmp.Or(host, hosts[0])), "down"); err != nil || !silences.OnHosts(hostOf).Cover(w, now) {
			t.Fatalf("got %v and the error %v, want a silence of %s", silences, err, w.Host)
		}
	})
}

func TestSilences_RemovedHostIsKnownWhileItIsSilenced(t *testing.T) {
	now, request := time.Now(), SilenceRequest{Code: health.NodeNotReady, Host: "h2", For: time.Hour}
	silences := Silences{{Selector: request.Selector, Until: now.Add(time.Minute)}}
	if _, err := silences.Add(request, nil, now); err != nil {
		t.Errorf("got %v during the silence, want no error", err)
	}
	if _, err := silences.Add(request, nil, now.Add(time.Minute)); err == nil {
		t.Error("got no error after the silence, want one")
	}
}
