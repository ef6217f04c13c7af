package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// kills takes the peers' processes away in turn, one each period, as a power cut of the process would, and leaves it to
// systemd to start them again. A peer's turn waits until all are whole after the one before: what a majority has to
// bear is one.
type kills struct {
	period time.Duration
	hosts  int // numbered from 1
	kill   func(host int) error
	whole  func() error
	screen io.Writer
}

func newKills(c testbed.Cluster, period time.Duration, screen io.Writer) kills {
	return kills{period: period, hosts: testbed.Hosts, screen: screen, whole: c.Whole, kill: func(host int) error {
		_, err := c.Script(host, "systemctl kill --signal=KILL controld.service")
		return err
	}}
}

// run returns how many it killed, when ctx has ended.
func (k kills) run(ctx context.Context) (n int) {
	tick := time.NewTicker(k.period)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return n
		case <-tick.C:
		}
		if err := k.whole(); err != nil {
			fmt.Fprintf(k.screen, "no peer is killed yet, as the cluster is not whole: %v\n", err)
			continue
		}
		host := 1 + n%k.hosts
		if err := k.kill(host); err != nil {
			fmt.Fprintf(k.screen, "kill the peer on host %d: %v\n", host, err)
			continue
		}
		n++
		fmt.Fprintf(k.screen, "the peer on host %d was killed (%d so far)\n", host, n)
	}
}
