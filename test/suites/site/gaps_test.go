//go:build cluster

package site

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// longestGapBetweenSuccesses tries until ctx ends, and returns the longest time between two successes.
func longestGapBetweenSuccesses(ctx context.Context, try func(context.Context) error) (longest time.Duration) {
	last := time.Now()
	for ctx.Err() == nil {
		once, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		if try(once) == nil {
			longest, last = max(longest, time.Since(last)), time.Now()
		}
		cancel()
		time.Sleep(10 * time.Millisecond)
	}
	return max(longest, time.Since(last))
}

func (s site) queryClusterDNS(ctx context.Context, host int) error {
	var conn net.Conn
	if err := s.Fleet.Inside(s.Host(host).Name(), func() (err error) { conn, err = net.Dial("udp", "10.96.0.10:53"); return err }); err != nil {
		return err
	}
	defer conn.Close()
	answer, _, err := new(dns.Client).ExchangeWithConnContext(ctx, new(dns.Msg).SetQuestion("shop.shop.svc.cluster.local.", dns.TypeA), &dns.Conn{Conn: conn})
	if err == nil && len(answer.Answer) == 0 {
		err = fmt.Errorf("%v", answer)
	}
	return err
}

// measureDowntimeDuring runs f during continuous writes, requests and DNS lookups, and logs the longest gap of each. No
// acknowledged write may be lost.
func (s site) measureDowntimeDuring(what string, f func()) {
	ctx, stop := context.WithCancel(s.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	maps, prefix, acknowledged := s.Client(s).CoreV1().ConfigMaps("default"), fmt.Sprint("w", time.Now().Unix(), "-"), 0
	var writes, requests time.Duration
	dnsGaps := make([]time.Duration, 4)
	var written []period
	down := make([][]period, 3)
	for i := range down {
		peer, err := s.Cluster().Client(s.Host(i + 1).Addr())
		testbed.Must(s, err)
		wg.Go(func() { down[i] = recordPeerOutages(ctx, peer) })
	}
	wg.Go(func() {
		writes = longestGapBetweenSuccesses(ctx, func(ctx context.Context) error {
			began := time.Now()
			_, err := maps.Create(ctx, &v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(prefix, acknowledged)}}, metav1.CreateOptions{})
			if err != nil && !apierrors.IsAlreadyExists(err) { // AlreadyExists means that an earlier attempt with an unknown outcome succeeded
				if k, _ := s.Cluster().Client(""); k != nil { // the address may have moved
					maps = k.CoreV1().ConfigMaps("default")
				}
				return err
			}
			acknowledged++
			written = append(written, period{began, time.Now()})
			return nil
		})
	})
	wg.Go(func() {
		requests = longestGapBetweenSuccesses(ctx, func(ctx context.Context) error { _, err := s.getShopPage(ctx); return err })
	})
	for i := range dnsGaps {
		wg.Go(func() {
			dnsGaps[i] = longestGapBetweenSuccesses(ctx, func(ctx context.Context) error { return s.queryClusterDNS(ctx, i+1) })
		})
	}
	began := time.Now()
	f()
	stop()
	wg.Wait()
	s.Logf("figure: %s took %s; longest gaps: writes %d ms, requests through a Service %d ms, look-ups %d ms", what, time.Since(began).Round(time.Second),
		writes.Milliseconds(), requests.Milliseconds(), slices.Max(dnsGaps).Milliseconds())
	all, err := s.Client(s).CoreV1().ConfigMaps("default").List(s.Context(), metav1.ListOptions{})
	testbed.Must(s, err)
	stored := slices.DeleteFunc(all.Items, func(c v1.ConfigMap) bool {
		return !strings.HasPrefix(c.Name, prefix) || c.Name == fmt.Sprint(prefix, acknowledged)
	})
	if len(stored) != acknowledged || acknowledged == 0 {
		s.Errorf("%d writes were acknowledged, but %d exist", acknowledged, len(stored))
	}
	s.checkHandovers(down, written)
	// This limit does not test speed. A gap this long means that a handover failed.
	if worst := max(writes, requests, slices.Max(dnsGaps)); worst > 30*time.Second {
		s.Errorf("got a gap of %s, want at most 30s", worst)
	}
}
