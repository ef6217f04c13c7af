package supportbundle

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/faultyapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

type faultyHost struct {
	host      hostclient.Host
	transport *faultyapi.Transport
}

func (h faultyHost) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	return h.transport.Answer(h.transport.Plan[h.host.Name], r, func(*http.Request) (*http.Response, error) {
		if h.transport.Plan["files of "+h.host.Name] == faultyapi.Error {
			return faultyapi.Response(http.StatusOK, `{"files": []}`), nil
		}
		return faultyapi.Response(http.StatusOK, `{"files": [{"name": "noded/status.txt", "content": "b2s="}]}`), nil
	})
}

// A bundle is always written, and is called complete exactly if every host, the store and the report have answered.
func TestProperty_BundleIsCompleteOnlyWithEveryAnswer(t *testing.T) {
	keys := []string{"peer2", "a", "b", "files of a", "report", "/registry/minions/", "/registry/secrets/", "/registry/pods/"}
	property.Check(t, 150, func(rt *rapid.T) {
		transport := &faultyapi.Transport{Plan: faultyapi.Plan(rt, keys...)}
		read := func(ctx context.Context, key string) error {
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
			succeeded := false
			response, err := transport.Answer(transport.Plan[key], r, func(*http.Request) (*http.Response, error) {
				succeeded = true
				return faultyapi.Response(http.StatusOK, ""), nil
			})
			if err != nil {
				return err
			}
			if !succeeded {
				return errors.New("the read has failed")
			}
			return response.Body.Close()
		}
		var result Result
		var err error
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(t, "a", "b")
			result, err = Write(t.Context(), io.Discard, Sources{
				Peers: []hostclient.Host{{Role: hostclient.RolePeer, Name: "peer1", Self: true}, {Role: hostclient.RolePeer, Name: "peer2"}},
				Objects: &ObjectReader{Range: func(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
					if err := read(ctx, string(r.Key)); err != nil {
						return nil, err
					}
					return c.store.Range(r)
				}},
				Target: func(host hostclient.Host) hostapi.Target { return faultyHost{host, transport} },
				CollectLocal: func(context.Context, int) []hostdiagnostics.File {
					return []hostdiagnostics.File{{Name: "noded/status.txt"}}
				},
				Report: func(ctx context.Context, _ []*corev1.Node, _ *redact.Redactor) ([]byte, error) {
					return []byte("<html>"), read(ctx, "report")
				},
			}, c.options)
		})
		want := !transport.Failed() && transport.Plan["files of a"] != faultyapi.Error
		if err != nil || result.Complete != want {
			rt.Fatalf("got %+v and the error %v, want a bundle that is complete: %t", result, err, want)
		}
	})
}
