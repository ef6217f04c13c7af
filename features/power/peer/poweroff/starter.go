package poweroff

import (
	"context"
	"log/slog"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	bmcTimeout = 20 * time.Second
	// startInterval is the pause between two attempts on one host. A BMC may itself still be booting.
	startInterval       = 10 * time.Second
	maxConcurrentStarts = 32
)

// starter switches hosts on in the background. One goroutine may use it.
type starter struct {
	log      *slog.Logger
	slots    chan struct{}
	attempts map[string]context.CancelFunc // by host name
	running  sync.WaitGroup
}

func newStarter(log *slog.Logger) *starter {
	return &starter{log: log, slots: make(chan struct{}, maxConcurrentStarts), attempts: map[string]context.CancelFunc{}}
}

// setTargets keeps trying to start the given hosts, and no others.
func (s *starter) setTargets(ctx context.Context, targets []power.Target, nodes []*corev1.Node) {
	next := map[string]context.CancelFunc{}
	for _, target := range targets {
		name := target.Machine.Name
		if next[name] = s.attempts[name]; next[name] == nil {
			ctx, cancel := context.WithCancel(ctx)
			next[name] = cancel
			s.running.Go(func() { s.keepStarting(ctx, target, nodes) })
		}
		delete(s.attempts, name)
	}
	for _, cancel := range s.attempts {
		cancel()
	}
	s.attempts = next
}

func (s *starter) stop() {
	s.setTargets(context.Background(), nil, nil)
	s.running.Wait()
}

func (s *starter) keepStarting(ctx context.Context, target power.Target, nodes []*corev1.Node) {
	s.log.Info("starting a host after the site power-off", "host", target.Machine.Name)
	for logged := ""; ; {
		select {
		case <-ctx.Done():
			return
		case s.slots <- struct{}{}:
		}
		attempt, cancel := context.WithTimeout(ctx, bmcTimeout)
		retry, err := target.PowerOn(attempt, nodes)
		cancel()
		<-s.slots
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			s.log.Warn("cannot start a host after the site power-off", "host", target.Machine.Name, "retrying", retry, "err", err)
		}
		if !retry || !delay.Sleep(ctx, startInterval) {
			return
		}
	}
}
