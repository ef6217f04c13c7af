package flow

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/google/nftables"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/guard"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// isolate lets only one client reach a pod. The guard has stopped when it returns, so nothing restores the rules.
func (w *world) isolate(server, client *nettest.Host) {
	owner, err := netrules.NewOwner("")
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { owner.Close() })
	g, err := guard.New(guard.Config{File: filepath.Join(w.t.TempDir(), "policies.json"), Owner: owner, Log: logger()})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(w.t.Context())
	stopped := make(chan error)
	go func() { stopped <- g.Run(ctx) }()
	fromClient := netpolicy.Rule{AnyPort: true, Blocks: []netpolicy.Block{{CIDR: netip.MustParsePrefix(client.IP + "/32")}}}
	g.Update(&netpolicy.Update{Any: true, Policies: map[string]*netpolicy.Policy{"flow/server": {Ingress: []netpolicy.Rule{fromClient}}},
		Pods: map[string]*netpolicy.Pod{"server": {Name: "flow/server", Ingress: []string{"flow/server"}}}})
	err = g.Admit(ctx, "server", []netip.Addr{netip.MustParseAddr(server.IP)})
	stop()
	if err := errors.Join(err, <-stopped); err != nil {
		w.t.Fatal(err)
	}
}

func TestFirewall_ReloadKeepsNetworkPolicies(t *testing.T) {
	inEveryMode(t, func(w *world) {
		s := w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, nil)
		w.isolate(w.B, w.A)
		direct, service := w.hostPortInFamily(w.B.IP, tcpPort), w.clusterIPAndPort(s)
		allowed := w.A.Open("tcp", direct)
		defer allowed.Close()

		ctx, stop := context.WithCancel(w.t.Context())
		var reloads sync.WaitGroup
		reload := func() {
			c := &nftables.Conn{}
			c.FlushRuleset()
			if err := c.Flush(); err != nil {
				w.t.Error(err)
			}
		}
		reload()
		reloads.Go(func() {
			for delay.Sleep(ctx, 50*time.Millisecond) {
				reload()
			}
		})
		for _, to := range []string{direct, service} {
			w.unanswered(w.C, dataplane.TCP, to)
			w.unanswered(w.Client, dataplane.TCP, service)
			w.check("the allowed connection", allowed.Say(), "", w.B)
		}
		w.unanswered(w.C, dataplane.UDP, w.hostPortInFamily(w.B.IP, udpPort))
		stop()
		reloads.Wait()

		w.dp.Resync()
		poll.Until(w.t, 2*time.Minute, "the Service rules to be restored", func() bool { return w.A.Probe("tcp", service).Who == w.B.Name })
		w.unanswered(w.C, dataplane.TCP, service)
	})
}
