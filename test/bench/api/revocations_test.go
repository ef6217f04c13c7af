//go:build system

package api

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// revocations measures the cheapest authenticated request, in which the check has its largest share. Upstream cannot
// revoke, so the baseline is the same control plane before the revocations.
func revocations(t *testing.T, p *plane.Plane, s scale) []figure.Figure {
	const clientCount = 8
	clients := connect(t, p, clientCount)
	measure := func() float64 {
		rounds := runRounds(t, p, s.rounds, func() load.Result {
			return load.Drive(t, clientCount, s.lists, func() time.Duration { return p.CPU(t) }, func(i int, _ int64) error {
				return send(t.Context(), clients[i], http.MethodGet, p.Spread(i)+"/version", nil)
			})
		})
		return load.Median(rounds, load.Result.CPUPerOp)
	}
	none := measure()

	key, err := x509.MarshalPKIXPublicKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public())
	if err != nil {
		t.Fatal(err)
	}
	admin := p.AdminSocket()
	plane.Each(t, s.revocations, func(ctx context.Context, i int) error {
		user := fmt.Sprint("user-", i)
		request := securityapi.IssueRequest{Identity: credentials.Identity{User: user}, PublicKey: key, Lifetime: 24 * time.Hour}
		if _, err := hostapi.Call(ctx, admin, securityapi.IssueRoute, request); err != nil {
			return err
		}
		result, err := hostapi.Call(ctx, admin, securityapi.RevokeUserRoute, securityapi.RevokeRequest{Name: user})
		if err == nil && (result.Certificates != 1 || len(result.Gaps) > 0) {
			return fmt.Errorf("got %+v, want one certificate revoked on all peers", result)
		}
		return err
	})
	name := fmt.Sprintf("%d × processor time a request, with %d revoked certificates against none", p.Peers(), s.revocations)
	return []figure.Figure{figure.Less(name, "µs", measure(), none)}
}
