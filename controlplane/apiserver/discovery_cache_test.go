package apiserver_test

import (
	"bytes"
	"fmt"
	"net/http"
	"reflect"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// The parameter pretty bypasses the cache.
func TestDiscoveryCache_MatchesUpstreamAfterAChange(t *testing.T) {
	const group, aggregated = "discovered.example.com", ";g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
	c := start(t)
	compare := func(path, accept string, wantGroup bool) {
		poll.UntilNoError(t, within, "discovery is settled and equals upstream's", func() error {
			ask(t, c, http.MethodGet, path, accept, "", "") // This fills the cache.
			gotResponse, got := ask(t, c, http.MethodGet, path, accept, "", "")
			wantResponse, want := ask(t, c, http.MethodGet, path+"?pretty=false", accept, "", "")
			for _, name := range []string{"Date", "Audit-Id", "Content-Length"} {
				gotResponse.Header.Del(name)
				wantResponse.Header.Del(name)
			}
			if gotResponse.StatusCode != http.StatusOK || !reflect.DeepEqual(gotResponse.Header, wantResponse.Header) || !bytes.Equal(got, want) {
				return fmt.Errorf("%s as %s: got %s, %v and %d bytes, want %v and %d", path, accept, gotResponse.Status, gotResponse.Header, len(got), wantResponse.Header, len(want))
			}
			if hasGroup := bytes.Contains(got, []byte(group)); hasGroup != wantGroup {
				return fmt.Errorf("%s as %s: got the new group = %t, want %t", path, accept, hasGroup, wantGroup)
			}
			return nil
		})
	}
	compare("/apis", "application/json"+aggregated, false)
	installGizmos(t, c, group)
	compare("/apis", "application/json"+aggregated, true)
	compare("/apis", "application/vnd.kubernetes.protobuf"+aggregated, true)
	compare("/api", "application/json"+aggregated, false)
}
