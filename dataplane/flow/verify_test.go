package flow

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/google/nftables"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
)

// interleavingLock runs a function just before each acquisition, as another holder of a real lock could.
type interleavingLock func()

func (l interleavingLock) Lock()   { l() }
func (l interleavingLock) Unlock() {}

// changingService returns a random version of Service number n. Odd numbers are IPv6.
func changingService(r *rand.Rand, n int) *dataplane.Service {
	addr := func(network, host int) netip.Addr {
		return netip.MustParseAddr(fmt.Sprintf([]string{"10.%d.0.%d", "fd00:%d::%d"}[n%2], network, host+1))
	}
	s := &dataplane.Service{ClusterIP: addr(96, n), ServicePort: uint16(80 + r.IntN(2))}
	s.ID = dataplane.ID{Namespace: "verify", Name: fmt.Sprint("s", n), Protocol: dataplane.TCP, Family: dataplane.FamilyOf(s.ClusterIP)}
	if r.IntN(4) == 0 {
		s.AffinityTimeout, s.NodePort, s.HealthCheckNodePort, s.ExternalLocal = time.Hour, uint16(30000+n), uint16(31000+n), true
	}
	for i := range r.IntN(4) {
		s.Endpoints = append(s.Endpoints, dataplane.Endpoint{Addr: netip.AddrPortFrom(addr(244, 4*i+r.IntN(4)), 8080), Ready: true, Local: i == 0})
	}
	return s
}

// A false alarm would cause a full sync, for which updates do wait.
func TestVerify_ToleratesUpdatesAndPolicyChurnInBothFamilies(t *testing.T) {
	for _, mode := range modesToRun() {
		t.Run(mode, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			b, err := modes.Open(options(mode))
			must(err)
			policies, err := nftables.New(nftables.AsLasting())
			must(err)
			table := policies.AddTable(&nftables.Table{Name: "policies", Family: nftables.TableFamilyIPv4})
			must(policies.Flush())
			t.Cleanup(func() {
				policies.DelTable(table)
				must(errors.Join(policies.Flush(), policies.CloseLasting(), b.Cleanup(context.Background()), b.Close()))
			})
			r, all := rand.New(rand.NewPCG(1, 1)), make([]*dataplane.Service, 6)
			for n := range all {
				all[n] = changingService(r, n)
			}
			must(b.Sync(t.Context(), all))
			updates := 0
			intact, err := b.(dataplane.Verifier).Verify(t.Context(), interleavingLock(func() {
				updates++
				if s := changingService(r, r.IntN(len(all))); r.IntN(4) == 0 {
					must(b.Delete(t.Context(), []dataplane.ID{s.ID}))
				} else {
					must(b.Update(t.Context(), []*dataplane.Service{s}))
				}
				if chain := (&nftables.Chain{Name: "pod", Table: table}); updates%2 == 1 {
					policies.AddChain(chain)
				} else {
					policies.DelChain(chain)
				}
				must(policies.Flush())
			}))
			if !intact || err != nil {
				t.Errorf("Verify() = %v, %v; want true, nil", intact, err)
			}
			if updates < len(all) {
				t.Errorf("Verify admitted %d updates, want at least %d", updates, len(all))
			}
		})
	}
}
