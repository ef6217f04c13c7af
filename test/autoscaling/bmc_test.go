//go:build cluster

package autoscaling

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/machine"
	"github.com/tripod-cluster/tripod/test/internal/bmcsim"
)

// bmc is the simulated BMC of a fleet host.
type bmc struct {
	spec machine.Spec
	// failNextBoot makes the next power-on hang in the firmware. hanging is true from then until the power is cut.
	failNextBoot, hanging atomic.Bool
	shutdowns, powerCuts  atomic.Int32
}

// isRunning asks the fleet and not the cluster.
func (s *site) isRunning(host int) bool {
	_, err := s.Do(context.Background(), "pid", strconv.Itoa(host))
	return err == nil
}

// startBMCs gives Redfish to the hosts with even numbers, and IPMI to the others.
func (s *site) startBMCs(t *testing.T) {
	s.apply(t, bmcsim.Secret())
	for _, host := range s.hosts() {
		node, err := s.node(t.Context(), host)
		must(t, err)
		b := &bmc{}
		run := func(action func(context.Context, int) error) {
			if err := action(context.Background(), host); err != nil {
				t.Error(err)
			}
		}
		chassis := bmcsim.Host{
			UUID: node.Status.NodeInfo.SystemUUID,
			IsOn: func() bool { return b.hanging.Load() || s.isRunning(host) },
			PowerOn: func() {
				if b.hanging.Store(b.failNextBoot.Swap(false)); !b.hanging.Load() {
					run(s.Start)
				}
			},
			PowerOff: func() {
				b.powerCuts.Add(1)
				b.hanging.Store(false)
				run(s.Kill)
			},
			Shutdown: func() {
				b.shutdowns.Add(1)
				if addresses, err := s.Script(host, "ip -o address show dev eth0"); err != nil || strings.Contains(addresses, "inet "+s.Net+".2") {
					t.Errorf("host %d before its shutdown: got %v and\n%s\nwant no load balancer address", host, err, addresses)
				}
				run(s.Stop)
			},
		}
		if host%2 == 0 {
			b.spec = bmcsim.StartRedfish(t, s.Gateway()+":0", chassis, bmcsim.AllQuirks).Spec()
		} else {
			b.spec = bmcsim.StartIPMI(t, s.Gateway()+":0", chassis).Spec()
		}
		s.bmcs[host] = b
	}
}

func (s *site) applyMachine(t *testing.T, host int, spec machine.Spec) {
	t.Helper()
	s.apply(t, map[string]any{"apiVersion": "tripod.dev/v1", "kind": "Machine", "metadata": map[string]string{"name": s.Host(host)}, "spec": spec})
}

func (s *site) testPowerOffIsRefused(t *testing.T) {
	host := s.workers[0]
	wrongPin := *s.bmcs[host].spec.Redfish
	wrongPin.Fingerprint = strings.Repeat("ab", 32)
	for message, spec := range map[string]machine.Spec{"fingerprint": {Redfish: &wrongPin}, "belongs to node " + s.Host(1): s.bmcs[1].spec} {
		s.applyMachine(t, host, spec)
		must(t, s.controldSays("node power off --hard "+s.Host(host), false, message))
	}
	if !s.isRunning(host) || !s.isRunning(1) {
		t.Fatal("a refused request has switched a host off")
	}
}

func (s *site) testPowerCommands(t *testing.T) {
	hosts := s.workers[:2] // one with each protocol
	for _, host := range hosts {
		s.applyMachine(t, host, s.bmcs[host].spec)
	}
	for _, action := range []string{"off", "on"} {
		inParallel(t, hosts, func(host int) error {
			if err := s.controldSays("node power "+action+" "+s.Host(host), true, "is "+action); err != nil {
				return err
			}
			if action == "off" && s.isRunning(host) {
				return fmt.Errorf("host %d is reported as off, but still runs", host)
			}
			return nil
		})
	}
	s.awaitInService(t, hosts...)
}

// The interfaces of fleet hosts are virtual, and cannot wake them.
func (s *site) testUnwakeableHostStaysOn(t *testing.T) {
	const host = 5
	mac, err := s.Script(host, "cat /sys/class/net/eth0/address")
	must(t, err)
	s.applyMachine(t, host, machine.Spec{WakeOnLAN: &machine.WakeOnLAN{MAC: strings.TrimSpace(mac)}})
	must(t, s.controldSays("node power off --force "+s.Host(host), false, "cannot enable Wake-on-LAN"))
	s.awaitNodes(t, "stays on", []int{host}, func(_ int, node *corev1.Node) bool { return !machine.OffByOperator(node) && s.isRunning(host) })
}

// noded's handler runs in its package's test binary, which replaces only the Wake-on-LAN setup.
func (s *site) testShutdownThroughLogind(t *testing.T) {
	const host = 5
	path := filepath.Join(t.TempDir(), "poweroff.test")
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-o", path, "../../noded/internal/poweroff").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	program, err := os.ReadFile(path)
	must(t, err)
	command := s.Command(t.Context(), "in", strconv.Itoa(host), "sh", "-euc", `cat >/root/poweroff.test
		chmod +x /root/poweroff.test
		TRIPOD_SHUTDOWN_BOOT_ID=$(cat /proc/sys/kernel/random/boot_id) /root/poweroff.test -test.v -test.run ShutsDownFleetHost`)
	command.Stdin = bytes.NewReader(program)
	out, err := command.CombinedOutput() // The shutdown may kill the command.
	if !bytes.Contains(out, []byte("shutting the host down")) {
		t.Fatalf("got %v and %s, want the start of a shutdown", err, out)
	}
	t.Logf("the handler's test returned %v: %s", err, out)
	s.awaitNodes(t, "is off", []int{host}, func(int, *corev1.Node) bool { return !s.isRunning(host) })
	must(t, s.Kill(t.Context(), host)) // This removes the host's network namespace, which would still answer.
}

func (s *site) testPowerCycleOfTheLeader(t *testing.T) {
	leader, err := s.Leader()
	must(t, err)
	_, err = s.Script(leader%len(s.peers)+1, "controld node power cycle --hard --force "+s.Host(leader))
	must(t, err)
	await(t, "the peer is back", func() error {
		status, err := s.Status(leader)
		if err == nil && !status.Ready {
			err = fmt.Errorf("it waits for %s", status.Waiting)
		}
		return err
	})
	if cuts := s.bmcs[leader].powerCuts.Load(); cuts != 1 {
		t.Errorf("got %d power cuts, want 1", cuts)
	}
}
