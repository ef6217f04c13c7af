// Package testbed gives a chaos run access to its fleet: commands on the hosts, kubectl and client-go. Every
// connection is opened in the network namespace of the fleet's switch. It imports no package of the product.
package testbed

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/test/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// Namespace holds the workloads.
const Namespace = "chaos"

// requestTimeout limits each request of client-go.
const requestTimeout = 10 * time.Second

// Testbed is a fleet with a cluster on it. Its methods may be called concurrently.
type Testbed struct {
	fleet.Fleet
	schedule.Topology
	API     kubernetes.Interface   // through the virtual IP
	PeerAPI []kubernetes.Interface // through each peer's own address

	// Sh runs a script on a host and returns its standard output. It is the Fleet's method, except in unit tests.
	Sh func(ctx context.Context, host int, script string) (string, error)

	kubeconfig string
	power      []powerState // by host number
}

// FromEnv returns the testbed that test/chaos/run has described in the environment. It has no defaults, so that a
// chaos run never hits the fleet of `make up` by mistake.
func FromEnv(topology schedule.Topology) (*Testbed, error) {
	for _, name := range []string{"FLEET_DIR", "FLEET_NET", "FLEET_PREFIX", "TRIPOD_STATE"} {
		if os.Getenv(name) == "" {
			return nil, fmt.Errorf("%s is not set; start a chaos run with `make chaos`", name)
		}
	}
	b := &Testbed{
		Fleet:      fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")},
		Topology:   topology,
		power:      make([]powerState, topology.Hosts()+1),
		kubeconfig: filepath.Join(os.Getenv("TRIPOD_STATE"), "kubeconfig"),
	}
	b.Sh = b.Fleet.Sh
	var err error
	if b.API, err = b.client(b.VIP); err != nil {
		return nil, err
	}
	for peer := 1; peer <= b.Peers; peer++ {
		client, err := b.client(func() string { return b.Addr(peer) })
		if err != nil {
			return nil, err
		}
		b.PeerAPI = append(b.PeerAPI, client)
	}
	return b, nil
}

// client looks the address up for each connection, because the readdress action changes it.
func (b *Testbed) client(address func() string) (kubernetes.Interface, error) {
	config, err := clientcmd.BuildConfigFromFlags("https://"+net.JoinHostPort(address(), "6443"), b.kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("read the administrator's kubeconfig: %w", err)
	}
	config.ServerName, config.QPS, config.Timeout = "kubernetes", -1, requestTimeout
	config.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return b.Dial(ctx, network, net.JoinHostPort(address(), "6443"))
	}
	// With HTTP/1.1 a timeout closes the connection. HTTP/2 would go on using one to a host that has lost power.
	config.NextProtos = []string{"http/1.1"}
	return kubernetes.NewForConfig(config)
}

// Shell runs a script on a host. The error contains the script's output.
func (b *Testbed) Shell(ctx context.Context, host int, script string) error {
	_, err := b.Sh(ctx, host, script)
	return err
}

// ExitCode runs a command on a host, and returns its exit code and output. An error means that it did not run.
func (b *Testbed) ExitCode(ctx context.Context, host int, command string) (code int, output string, err error) {
	out, err := b.Sh(ctx, host, "code=0; out=$("+command+` 2>&1) || code=$?; printf '%s\n%s' "$code" "$out"`)
	if err != nil {
		return 0, "", err
	}
	first, output, _ := strings.Cut(out, "\n")
	code, err = strconv.Atoi(first)
	return code, output, err
}

// Kubectl runs kubectl in Namespace, and returns its standard output.
func (b *Testbed) Kubectl(ctx context.Context, args ...string) (string, error) {
	cache := filepath.Join(filepath.Dir(b.kubeconfig), "kubectl-cache")
	command := []string{"kubectl", "--kubeconfig", b.kubeconfig, "--cache-dir", cache, "--request-timeout=1m", "--namespace", Namespace}
	return b.Run(ctx, append(command, args...)...)
}

// Logf prints a line of progress with the time of day.
func Logf(format string, args ...any) {
	fmt.Printf("%s %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// AllHosts returns the numbers of all hosts.
func (b *Testbed) AllHosts() []int {
	hosts := make([]int, b.Hosts())
	for i := range hosts {
		hosts[i] = i + 1
	}
	return hosts
}
