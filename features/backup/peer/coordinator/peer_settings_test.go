package coordinator

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestDestinationWarnings_NameThePeersThatDiffer(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{},
		{a: sitebackup.OnSite}, // 0.2.0 reports no destination.
		{a: "/mnt on a", b: "/mnt on a"},
		{a: "/mnt on a", want: "peer b has no backup destination, so no backups reach that of the others while it leads"},
		{b: "/mnt on a", want: "peer a has no backup destination, so no backups reach that of the others while it leads"},
		{a: "/mnt on a", b: "/mnt on b", want: "peer b backs up to /mnt on b, but peer a to /mnt on a"},
	} {
		got := strings.Join(health.Messages(destinationWarnings([]peerDestination{{peer: "a", destination: c.a}, {peer: "b", destination: c.b}})), "\n")
		wantEqual(t, "has a warning: "+got, got != "", c.want != "")
		wantText(t, got, c.want)
	}
}

// answeringPeer is the body of a peer's status. A peer with an empty one never answers.
type answeringPeer string

func (p answeringPeer) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	if p == "" {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	header := http.Header{"Content-Type": {"application/json"}}
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(strings.NewReader(string(p)))}, nil
}

func TestCompareDestinations_SilentPeerNeitherAgreesNorDiffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		others := map[string]hostapi.Target{
			"same": answeringPeer(`{"destination": "/mnt on a"}`), "other": answeringPeer(`{"destination": "/mnt on b"}`), "silent": answeringPeer(""),
		}
		differences, unchecked := compareDestinations(t.Context(), peerDestination{peer: "a", destination: "/mnt on a"}, others)
		if len(differences) != 1 || differences[0].Host != "other" {
			t.Errorf("got the differences %v, want one of the peer other", differences)
		}
		if len(unchecked) != 1 || unchecked[0].Host != "silent" || unchecked[0].Code != health.StatusIncomplete {
			t.Errorf("got the unchecked peers %v, want the peer silent", unchecked)
		}
	})
}
