//go:build system

package services

import (
	"errors"
	"testing"
	"time"

	"github.com/google/nftables"
)

const churnInterval = 200 * time.Millisecond

// startPolicyChurn keeps adding pod addresses to a set in a separate nftables table, as a network policy engine does
// when pods start. Each transaction advances the ruleset generation, which all tables of a network namespace share.
func startPolicyChurn(t *testing.T) (stop func()) {
	conn, err := nftables.New(nftables.AsLasting()) // The socket stays in the calling thread's namespace.
	must(t, err)
	table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyINet, Name: "policy_churn"})
	set := &nftables.Set{Table: table, Name: "peers", KeyType: nftables.TypeIPAddr}
	must(t, errors.Join(conn.AddSet(set, nil), conn.Flush()))
	stopped, result := make(chan struct{}), make(chan error)
	go func() {
		var err error
		defer func() { result <- err }()
		for pod := 0; err == nil; pod++ {
			select {
			case <-stopped:
				return
			case <-time.After(churnInterval):
			}
			element := nftables.SetElement{Key: nthAddress(ipv4.podCIDR, pod).AsSlice()}
			err = errors.Join(conn.SetAddElements(set, []nftables.SetElement{element}), conn.Flush())
		}
	}()
	return func() {
		close(stopped)
		must(t, errors.Join(<-result, conn.CloseLasting()))
	}
}
