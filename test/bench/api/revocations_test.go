//go:build system

package api

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"testing"
	"time"

	restclient "k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// revocations measures the cheapest authenticated request, in which the check has its largest share. Upstream cannot
// revoke, so the baseline is a control plane without revocations. The sides alternate, because the machine's speed drifts
// by more than the check could cost.
func revocations(t *testing.T, s scale) figure.Figure {
	results := map[int][]load.Result{}
	for range s.rounds {
		for _, count := range []int{0, s.revocations} {
			if !t.Run(fmt.Sprint(count), func(t *testing.T) {
				results[count] = append(results[count], requestsAfterRevoking(t, plane.Ours(t, s.peers[0]), count, s)...)
			}) {
				t.FailNow()
			}
		}
	}
	name := fmt.Sprintf("%d × processor time a request, with %d revoked certificates against none", s.peers[0], s.revocations)
	return figure.Less(name, "µs", load.Median(results[s.revocations], load.Result.CPUPerOp), load.Median(results[0], load.Result.CPUPerOp))
}

func requestsAfterRevoking(t *testing.T, p *plane.Plane, count int, s scale) []load.Result {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(ctx context.Context, user string) ([]byte, error) {
		request := securityapi.IssueRequest{Identity: credentials.Identity{User: user}, PublicKey: key, Lifetime: 24 * time.Hour}
		return hostapi.Call(ctx, p.AdminSocket(), securityapi.IssueRoute, request)
	}
	plane.Each(t, count, func(ctx context.Context, i int) error {
		user := fmt.Sprint("user-", i)
		if _, err := issue(ctx, user); err != nil {
			return err
		}
		result, err := hostapi.Call(ctx, p.AdminSocket(), securityapi.RevokeUserRoute, securityapi.RevokeRequest{Name: user})
		if err == nil && (result.Certificates != 1 || len(result.Gaps) > 0) {
			return fmt.Errorf("got %+v, want one certificate revoked on all peers", result)
		}
		return err
	})
	certificate, err := issue(t.Context(), "user-ann") // The administrator's certificate would skip the lookup of its name.
	if err != nil {
		t.Fatal(err)
	}
	clients := connectAs(t, p, certificate, private)
	return runRounds(t, p, s.rounds, func() load.Result {
		result := load.Drive(t, len(clients), s.lists, func() time.Duration { return p.CPU(t) }, func(i int, _ int64) error {
			return send(t.Context(), clients[i], http.MethodGet, p.Spread(i)+"/version", nil)
		})
		t.Logf("%.0f µs a request", result.CPUPerOp())
		return result
	})
}

func connectAs(t *testing.T, p *plane.Plane, certificate []byte, key ed25519.PrivateKey) []*http.Client {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	clients := make([]*http.Client, 8)
	for i := range clients {
		config := p.Config(t)
		config.CertFile, config.KeyFile = "", ""
		config.CertData, config.KeyData = certificate, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
		if clients[i], err = restclient.HTTPClientFor(config); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(clients[i].CloseIdleConnections)
	}
	return clients
}
