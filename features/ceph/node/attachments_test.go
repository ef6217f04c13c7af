package node

import (
	"context"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
)

func TestReleaseUnused_SparesEveryAttachmentWithARecord(t *testing.T) {
	s := &attachments{dir: t.TempDir()}
	begin := func(target string) *attachment {
		a, err := s.begin(cephapi.Shared, "v", target)
		if err != nil {
			t.Error(err)
		}
		return a
	}
	revoked, closed := begin("/revoked"), begin("/closed")
	if err := s.end(closed, true); err != nil {
		t.Fatal(err)
	}
	var released []cephapi.ReleaseRequest
	peer := httptest.NewServer(hostapi.NewMux(hostapi.PeerAPI, []hostapi.Handler{
		hostapi.Handle(cephapi.AttachmentsRoute, hostapi.NoRequest(func(context.Context) ([]cephapi.Attachment, error) {
			late := begin("/late") // A mount begins while the peer answers.
			return []cephapi.Attachment{{Volume: "v", ID: revoked.ID, Revoked: true}, {Volume: "v", ID: late.ID}, {Volume: "v", ID: closed.ID}, {Volume: "v", ID: "earlier-boot"}}, nil
		})),
		hostapi.Handle(cephapi.ReleaseRoute, hostapi.NoResponse(func(_ context.Context, r cephapi.ReleaseRequest) error {
			released = append(released, r)
			return nil
		})),
	}))
	defer peer.Close()
	s.api = hostapi.Endpoint{Client: peer.Client(), URL: peer.URL}
	want := []cephapi.ReleaseRequest{{Volume: "v", ID: closed.ID, SessionClosed: true}, {Volume: "v", ID: "earlier-boot"}}
	if err := s.releaseUnused(t.Context()); err != nil || !slices.Equal(released, want) {
		t.Errorf("got the releases %v and error %v, want %v", released, err, want)
	}
}

func TestKillIfHungAndRevoked_SparesAClientThatMayStillWrite(t *testing.T) {
	for _, revoked := range []bool{false, true} {
		calls := fakeprogram.Install(t, "systemctl", `*show*) echo active;;`)
		peer := httptest.NewServer(hostapi.NewMux(hostapi.PeerAPI, []hostapi.Handler{
			hostapi.Handle(cephapi.AttachmentsRoute, hostapi.NoRequest(func(context.Context) ([]cephapi.Attachment, error) {
				return []cephapi.Attachment{{Volume: "v", ID: "one", Revoked: revoked}}, nil
			})),
		}))
		t.Cleanup(peer.Close)
		s := &attachments{dir: t.TempDir(), api: hostapi.Endpoint{Client: peer.Client(), URL: peer.URL}}
		s.killIfHungAndRevoked(t.Context(), &attachment{ID: "one", Pool: cephapi.Shared, Volume: "v"})
		if got := calls(); strings.Contains(got, "kill --signal") != revoked {
			t.Errorf("revoked=%t: got the calls %q, want a kill only of a revoked client", revoked, got)
		}
	}
}
