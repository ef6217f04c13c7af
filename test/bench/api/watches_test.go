//go:build system

package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	watchesOfConn = 50
	// behind is how many writes the writer is ahead of the slowest watch at most.
	behind = 16
)

// watches has one client create ConfigMaps, of which many watches get each. An operation is one event to one watch.
func watches(t *testing.T, p *plane.Plane, s scale) []measurement {
	rounds := runRounds(t, p, s.rounds, func() load.Result { return fanOut(t, p, s) })
	return summarizeLoadRounds(fmt.Sprintf("event to one of %d watches, 1 writer, ConfigMap of 1 KiB, JSON", s.watches), rounds)
}

func fanOut(t *testing.T, p *plane.Plane, s scale) load.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	path := "/api/v1/namespaces/" + namespace(t, p) + "/configmaps"
	began := time.Now()
	var (
		sent = make([]time.Duration, s.events) // when each write began
		got  = make([][]time.Duration, s.watches)
		// token of each write that a watch has got; sent[i] is written before the event can come.
		tokens = make([]chan struct{}, s.watches)
		failed = make(chan error, s.watches)
	)
	conns := connect(t, p, (s.watches+watchesOfConn-1)/watchesOfConn)
	// The root CA's ConfigMap comes by itself: watches begin at what the list says.
	plane.Each(t, s.watches, func(_ context.Context, i int) error {
		resp, err := request(ctx, conns[i/watchesOfConn], http.MethodGet, p.Spread(i/watchesOfConn)+path+"?watch=true&fieldSelector=metadata.name!=kube-root-ca.crt", inJSON, nil)
		if err != nil {
			return err
		}
		tokens[i] = make(chan struct{}, behind+1)
		wg.Go(func() {
			defer resp.Body.Close()
			lines := bufio.NewScanner(resp.Body) // an event a line
			for n := range s.events {
				if !lines.Scan() {
					failed <- fmt.Errorf("watch %d ended after %d events: %w", i, n, errors.Join(lines.Err(), ctx.Err()))
					return
				}
				got[i] = append(got[i], time.Since(began))
				tokens[i] <- struct{}{}
			}
		})
		return nil
	})
	writer := connect(t, p, 1)[0]
	defer p.Profile(t, "watch", 2*time.Second)()
	done := 0
	wait := func() {
		for i := range tokens {
			select {
			case <-tokens[i]:
			case err := <-failed:
				t.Fatal(err)
			}
		}
		done++
	}
	spent, first := p.CPU(t), time.Since(began)
	for n := range s.events {
		if n-done >= behind {
			wait()
		}
		body, err := configMap(fmt.Sprintf("w-%05d", n), "watches")
		if err != nil {
			t.Fatal(err)
		}
		sent[n] = time.Since(began)
		if err := send(ctx, writer, http.MethodPost, p.URL()+path, body); err != nil {
			t.Fatal(err)
		}
	}
	for done < s.events {
		wait()
	}
	r := load.Result{Ops: s.events * s.watches, Took: time.Since(began) - first, CPU: p.CPU(t) - spent}
	var flat []time.Duration
	for i := range got {
		for n, at := range got[i] {
			flat = append(flat, at-sent[n])
		}
	}
	r.P50, r.P99 = figure.Quantile(flat, 0.5), figure.Quantile(flat, 0.99)
	return r
}
