//go:build cluster

package fencing

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/cluster"
)

// timeout bounds every wait. It is below the five minutes after which pods would move without fencing.
const timeout = 4 * time.Minute

// host is the number of a fleet host, starting at 1. Every host is a peer and a node.
type host int

var (
	site, errNoSite = cluster.FromEnv()
	allHosts        = []host{1, 2, 3}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func waitFor(t *testing.T, what string, check func() error) {
	t.Helper()
	poll.UntilNoError(t, timeout, "wait for "+what, check, poll.Every(500*time.Millisecond))
}

// inBackground runs each task in a goroutine, until the test ends or the returned function is called.
func inBackground(t *testing.T, tasks ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(func() { task(ctx) })
	}
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// useFleet skips the test outside `make fencing-test`, and saves the hosts' journals if the test fails.
func useFleet(t *testing.T) {
	if os.Getenv("TRIPOD_FENCING_TEST") == "" {
		t.Skip("needs its own fleet: run `make fencing-test`")
	}
	must(t, errNoSite)
	t.Cleanup(func() {
		if t.Failed() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			must(t, site.Collect(ctx, filepath.Join(site.State, "logs", t.Name())))
		}
	})
}

func (h host) name() string { return site.Host(int(h)) }

func (h host) address(port string) string { return net.JoinHostPort(site.Addr(int(h)), port) }

// next returns another host.
func (h host) next() host { return h%cluster.Hosts + 1 }

func hostNamed(t *testing.T, name string) host {
	t.Helper()
	for _, h := range allHosts {
		if h.name() == name {
			return h
		}
	}
	t.Fatalf("no host has the name %q", name)
	return 0
}

func (h host) try(script string) (string, error) { return site.Script(int(h), script) }

func (h host) run(t *testing.T, script string) string {
	t.Helper()
	out, err := h.try(script)
	must(t, err)
	return out
}

// decode runs a command that prints JSON. It accepts the exit code 2, with which a status command reports warnings.
func (h host) decode(command string, result any) error {
	out, err := h.try(command + " || test $? = 2")
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), result)
}

// client returns a new API client that uses only this host's peer.
func (h host) client(t *testing.T) *kubernetes.Clientset {
	t.Helper()
	client, err := site.Client(site.Addr(int(h)))
	must(t, err)
	return client
}

// kubectl runs kubectl against this host's peer.
func (h host) kubectl(t *testing.T, args ...string) {
	t.Helper()
	_, err := site.Kubectl(append([]string{"--server", "https://" + h.address("6443"), "-n", namespace}, args...)...)
	must(t, err)
}

// becomeLeader transfers the Raft leadership to the host.
func (h host) becomeLeader(t *testing.T) {
	t.Helper()
	waitFor(t, h.name()+" to lead", func() error {
		leader, err := site.Leader()
		if err != nil || host(leader) == h {
			return err
		}
		certs := filepath.Join(site.State, "etcd")
		etcdctl := func(args ...string) (string, error) {
			return site.Run(t.Context(), append([]string{"etcdctl", "--endpoints", "https://" + host(leader).address("2379"),
				"--cacert", certs + "/ca.crt", "--cert", certs + "/client.crt", "--key", certs + "/client.key"}, args...)...)
		}
		members, err := etcdctl("member", "list")
		for member := range strings.Lines(members) {
			if id, rest, _ := strings.Cut(member, ","); strings.Contains(rest, " "+h.name()+",") {
				_, err = etcdctl("move-leader", id)
			}
		}
		return fmt.Errorf("host %d leads; the transfer returned %v", leader, err)
	})
}

// waitForFencingState waits until all nodes are ready and in the state, and returns their lease IDs by node name.
func waitForFencingState(t *testing.T, want peer.FencingState) map[string]string {
	t.Helper()
	leases := map[string]string{}
	waitFor(t, "the fencing state "+string(want), func() error {
		var status peer.FencingStatus
		if err := host(1).decode("controld fencing status -o json", &status); err != nil {
			return err
		}
		if len(status.Nodes) != len(allHosts) {
			return fmt.Errorf("got %+v, want %d nodes", status, len(allHosts))
		}
		for _, node := range status.Nodes {
			lacksWitness := want == peer.FencingArmed && (node.WitnessesChanging || len(node.Witnesses) != len(allHosts)-1)
			if node.State != want || !node.Ready || lacksWitness {
				return fmt.Errorf("got %+v", node)
			}
			leases[node.Name] = node.Lease
		}
		return nil
	})
	return leases
}
