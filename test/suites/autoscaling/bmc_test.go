//go:build cluster

package autoscaling

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/test/harness/bmcsim"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// bmc is the simulated BMC of a fleet host.
type bmc struct {
	spec machine.Spec
	// failNextBoot makes the next power-on hang in the firmware. hanging is true from then until the power is cut.
	failNextBoot, hanging atomic.Bool
	shutdowns, powerCuts  atomic.Int32
}

// startBMCs gives Redfish to the hosts with even numbers, and IPMI to the others.
func (s *site) startBMCs(t *testing.T) {
	for _, host := range s.Hosts() {
		b, power := &bmc{}, host.Chassis(t)
		chassis := bmcsim.Host{
			UUID: power.UUID,
			IsOn: func() bool { return b.hanging.Load() || power.IsOn() },
			PowerOn: func() {
				if b.hanging.Store(b.failNextBoot.Swap(false)); !b.hanging.Load() {
					power.PowerOn()
				}
			},
			PowerOff: func() {
				b.powerCuts.Add(1)
				b.hanging.Store(false)
				power.PowerOff()
			},
			Shutdown: func() {
				b.shutdowns.Add(1)
				if addresses, err := host.Try("ip -o address show dev eth0"); err != nil || strings.Contains(addresses, "inet "+s.Fleet.Net+".2") {
					t.Errorf("%s before its shutdown: got %v and\n%s\nwant no load balancer address", host, err, addresses)
				}
				power.Shutdown()
			},
		}
		if host.Number%2 == 0 {
			b.spec = host.StartRedfish(t, chassis)
		} else {
			b.spec = host.StartIPMI(t, chassis)
		}
		s.bmcs[host.Number] = b
	}
}

func (s *site) testPowerOffIsRefused(t *testing.T) {
	host := s.workers[0]
	wrongPin := *s.bmcs[host].spec.Redfish
	wrongPin.Fingerprint = strings.Repeat("ab", 32)
	for message, spec := range map[string]machine.Spec{"fingerprint": {Redfish: &wrongPin}, "belongs to node " + s.Host(1).Name(): s.bmcs[1].spec} {
		s.Host(host).ApplyMachine(t, spec)
		testbed.Must(t, s.controldSays("node power off --hard "+s.Host(host).Name(), false, message))
	}
	if !s.Host(host).IsOn() || !s.Host(1).IsOn() {
		t.Fatal("a refused request has switched a host off")
	}
}

func (s *site) testPowerCommands(t *testing.T) {
	hosts := s.workers[:2] // one with each protocol
	for _, host := range hosts {
		s.Host(host).ApplyMachine(t, s.bmcs[host].spec)
	}
	for _, action := range []string{"off", "on"} {
		testbed.Must(t, testbed.InParallel(s.Workers()[:len(hosts)], func(host testbed.Host) error {
			if err := s.controldSays("node power "+action+" "+host.Name(), true, "is "+action); err != nil {
				return err
			}
			if action == "off" && host.IsOn() {
				return fmt.Errorf("%s is reported as off, but still runs", host)
			}
			return nil
		}))
	}
	s.awaitInService(t, hosts...)
}

// The interfaces of fleet hosts are virtual, and cannot wake them.
func (s *site) testUnwakeableHostStaysOn(t *testing.T) {
	const host = 5
	mac := s.Host(host).Run(t, "cat /sys/class/net/eth0/address")
	s.Host(host).ApplyMachine(t, machine.Spec{WakeOnLAN: &machine.WakeOnLAN{MAC: mac}})
	testbed.Must(t, s.controldSays("node power off --force "+s.Host(host).Name(), false, "cannot enable Wake-on-LAN"))
	s.awaitNodes(t, "stays on", []int{host}, func(_ int, node *corev1.Node) bool { return !machine.OffByOperator(node) && s.Host(host).IsOn() })
}

// noded's handler runs in its package's test binary, which replaces only the Wake-on-LAN setup.
func (s *site) testShutdownThroughLogind(t *testing.T) {
	const host = 5
	path := filepath.Join(t.TempDir(), "wakeonlan.test")
	s.Local(t, `go test -c -vet=off -ldflags '-s -w' -o "$1" ./features/power/node/wakeonlan`, path)
	s.Host(host).CopyFile(t, path, "/root/wakeonlan.test")
	// The shutdown may kill the command.
	out, err := s.Host(host).Try(`chmod +x /root/wakeonlan.test
		TRIPOD_SHUTDOWN_BOOT_ID=$(cat /proc/sys/kernel/random/boot_id) /root/wakeonlan.test -test.v -test.run ShutsDownFleetHost 2>&1`)
	if !strings.Contains(out, "shutting the host down") {
		t.Fatalf("got %v and %s, want the start of a shutdown", err, out)
	}
	t.Logf("the handler's test returned %v: %s", err, out)
	s.awaitNodes(t, "is off", []int{host}, func(int, *corev1.Node) bool { return !s.Host(host).IsOn() })
	s.Host(host).Kill(t) // This removes the host's network namespace, which would still answer.
}

func (s *site) testPowerCycleOfTheLeader(t *testing.T) {
	leader, err := s.Cluster().Leader()
	testbed.Must(t, err)
	s.Host(leader%len(s.peers)+1).Run(t, "controld node power cycle --hard --force "+s.Host(leader).Name())
	testbed.Await(t, "the peer is back", func() error {
		status, err := s.Host(leader).Status()
		if err == nil && !status.Ready {
			err = fmt.Errorf("it waits for %s", status.Waiting)
		}
		return err
	})
	if cuts := s.bmcs[leader].powerCuts.Load(); cuts != 1 {
		t.Errorf("got %d power cuts, want 1", cuts)
	}
}
