package volumes

import (
	"errors"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// overloadedAPI rejects every request after a delay, and asks the client to repeat it.
type overloadedAPI struct{}

func (overloadedAPI) RoundTrip(req *http.Request) (*http.Response, error) {
	select {
	case <-req.Context().Done():
		return nil, req.Context().Err()
	case <-time.After(6 * time.Second):
		return &http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {"1"}}, Body: http.NoBody}, nil
	}
}

func TestPrepare_OverloadedAPIDoesNotBlockARunningPod(t *testing.T) {
	token := v1.VolumeProjection{ServiceAccountToken: &v1.ServiceAccountTokenProjection{Path: "token"}}
	bundle := v1.VolumeProjection{ClusterTrustBundle: &v1.ClusterTrustBundleProjection{Name: new("site"), Optional: new(true), Path: "ca.crt"}}
	for name, sources := range map[string][]v1.VolumeProjection{"token": {token}, "trust bundle": {bundle, token}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			p := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{Projected: &v1.ProjectedVolumeSource{Sources: sources}}})
			client, err := kubernetes.NewForConfig(&rest.Config{Transport: overloadedAPI{}, QPS: -1})
			if err := errors.Join(err, r.Prepare(t.Context(), p)); err != nil {
				t.Fatal(err)
			}
			synctest.Test(t, func(t *testing.T) {
				restarted := New(r.root, client, r.images, r.facts, slog.New(slog.DiscardHandler))
				start := time.Now()
				err := restarted.Prepare(t.Context(), p)
				if took := time.Since(start); err != nil || took > 10*time.Second {
					t.Errorf("got error %v after %v, want success within 10s", err, took)
				}
			})
			if got := read(t, r.volumeDir(p.UID, "v")+"/token"); got != "token-1" {
				t.Errorf("got token %q, want the existing token-1", got)
			}
		})
	}
}
