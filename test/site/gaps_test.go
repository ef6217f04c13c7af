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
)

// gap tries until ctx ends, and returns the longest time between two successes.
func gap(ctx context.Context, try func(context.Context) error) (longest time.Duration) {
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

func (s site) lookUp(ctx context.Context, host int) error {
	var conn net.Conn
	if err := s.Inside(s.Host(host), func() (err error) { conn, err = net.Dial("udp", "10.96.0.10:53"); return err }); err != nil {
		return err
	}
	defer conn.Close()
	answer, _, err := new(dns.Client).ExchangeWithConnContext(ctx, new(dns.Msg).SetQuestion("shop.shop.svc.cluster.local.", dns.TypeA), &dns.Conn{Conn: conn})
	if err == nil && len(answer.Answer) == 0 {
		err = fmt.Errorf("%v", answer)
	}
	return err
}

// loaded runs f under writes, requests and look-ups, and prints the longest gap of each. No write that was acknowledged may
// be lost.
func (s site) loaded(what string, f func()) {
	ctx, stop := context.WithCancel(s.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	maps, prefix, acknowledged := s.api().CoreV1().ConfigMaps("default"), fmt.Sprint("w", time.Now().Unix(), "-"), 0
	var writes, requests time.Duration
	names := make([]time.Duration, 4)
	var written []period
	down := make([][]period, 3)
	for i := range down {
		peer, err := s.Client(s.Addr(i + 1))
		s.must(err)
		wg.Go(func() { down[i] = outages(ctx, peer) })
	}
	wg.Go(func() {
		writes = gap(ctx, func(ctx context.Context) error {
			began := time.Now()
			_, err := maps.Create(ctx, &v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(prefix, acknowledged)}}, metav1.CreateOptions{})
			if err != nil && !apierrors.IsAlreadyExists(err) { // the latter: a try of unknown outcome had come through
				if k, _ := s.Client(""); k != nil { // the address may have moved
					maps = k.CoreV1().ConfigMaps("default")
				}
				return err
			}
			acknowledged++
			written = append(written, period{began, time.Now()})
			return nil
		})
	})
	wg.Go(func() { requests = gap(ctx, func(ctx context.Context) error { _, err := s.shop(ctx); return err }) })
	for i := range names {
		wg.Go(func() { names[i] = gap(ctx, func(ctx context.Context) error { return s.lookUp(ctx, i+1) }) })
	}
	began := time.Now()
	f()
	stop()
	wg.Wait()
	s.Logf("figure: %s took %s; longest gaps: writes %d ms, requests through a Service %d ms, look-ups %d ms", what, time.Since(began).Round(time.Second),
		writes.Milliseconds(), requests.Milliseconds(), slices.Max(names).Milliseconds())
	all, err := s.api().CoreV1().ConfigMaps("default").List(s.Context(), metav1.ListOptions{})
	s.must(err)
	there := slices.DeleteFunc(all.Items, func(c v1.ConfigMap) bool {
		return !strings.HasPrefix(c.Name, prefix) || c.Name == fmt.Sprint(prefix, acknowledged)
	})
	if len(there) != acknowledged || acknowledged == 0 {
		s.Errorf("of %d acknowledged writes %d are there", acknowledged, len(there))
	}
	s.checkHandovers(down, written)
	// Not a measure of speed: something that was away for so long was not handed over.
	if worst := max(writes, requests, slices.Max(names)); worst > 30*time.Second {
		s.Errorf("a gap of %s", worst)
	}
}
