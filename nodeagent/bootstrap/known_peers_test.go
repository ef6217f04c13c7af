package bootstrap

import (
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

func TestJoin_AgainFailsOnlyIfNoKnownPeerAnswers(t *testing.T) {
	t.Parallel()
	s, formerPeer := newSite(t), httptest.NewServer(nil)
	defer formerPeer.Close()
	path := Paths{s.o.Root}.Peers()
	for _, step := range []func() error{
		func() error { return s.join(t) },
		func() error { return os.Remove(path) },
		func() error {
			set, err := peers.Open(path)
			if err != nil {
				return err
			}
			return set.Update([]string{formerPeer.Listener.Addr().String()})
		},
		func() error { return s.join(t) },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	formerPeer.Close()
	if err := s.join(t); err == nil || !strings.Contains(err.Error(), "--force") {
		t.Errorf("got %v, want the advice to join with --force", err)
	}
}
