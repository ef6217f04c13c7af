// Package driver operates a running cluster for the actions, workloads and observers of a chaos run. Its commands and
// requests can be cancelled, and are retried across faults. Every connection is opened in the network namespace of the
// fleet's switch. Unlike the testbed, which starts the cluster, it imports no package of the product.
package driver

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// Namespace holds the workloads.
const Namespace = "chaos"

// requestTimeout limits each request of client-go.
const requestTimeout = 10 * time.Second

// Driver operates the cluster on a fleet. Its methods may be called concurrently.
type Driver struct {
	fleet.Fleet
	schedule.Topology
	API     kubernetes.Interface   // through the virtual IP
	PeerAPI []kubernetes.Interface // through each peer's own address

	// Sh runs a script on a host and returns its standard output. It is the Fleet's method, except in unit tests.
	Sh func(ctx context.Context, host int, script string) (string, error)

	kubeconfig string
	power      []powerState // by host number
}

// New returns a Driver for the cluster on a fleet. kubeconfig is the path of the administrator's kubeconfig.
func New(hosts fleet.Fleet, kubeconfig string, topology schedule.Topology) (*Driver, error) {
	d := &Driver{Fleet: hosts, Topology: topology, Sh: hosts.Sh, kubeconfig: kubeconfig, power: make([]powerState, topology.Hosts()+1)}
	var err error
	if d.API, err = d.client(d.VIP); err != nil {
		return nil, err
	}
	for peer := 1; peer <= d.Peers; peer++ {
		client, err := d.client(func() string { return d.Addr(peer) })
		if err != nil {
			return nil, err
		}
		d.PeerAPI = append(d.PeerAPI, client)
	}
	return d, nil
}

// client looks the address up for each connection, because the readdress action changes it.
func (d *Driver) client(address func() string) (kubernetes.Interface, error) {
	config, err := clientcmd.BuildConfigFromFlags("https://"+net.JoinHostPort(address(), "6443"), d.kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("read the administrator's kubeconfig: %w", err)
	}
	config.ServerName, config.QPS, config.Timeout = "kubernetes", -1, requestTimeout
	config.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return d.Dial(ctx, network, net.JoinHostPort(address(), "6443"))
	}
	// With HTTP/1.1 a timeout closes the connection. HTTP/2 would go on using one to a host that has lost power.
	config.NextProtos = []string{"http/1.1"}
	return kubernetes.NewForConfig(config)
}

// Shell runs a script on a host. The error contains the script's output.
func (d *Driver) Shell(ctx context.Context, host int, script string) error {
	_, err := d.Sh(ctx, host, script)
	return err
}

// ExitCode runs a command on a host, and returns its exit code and output. An error means that it did not run.
func (d *Driver) ExitCode(ctx context.Context, host int, command string) (code int, output string, err error) {
	out, err := d.Sh(ctx, host, "code=0; out=$("+command+` 2>&1) || code=$?; printf '%s\n%s' "$code" "$out"`)
	if err != nil {
		return 0, "", err
	}
	first, output, _ := strings.Cut(out, "\n")
	code, err = strconv.Atoi(first)
	return code, output, err
}

// Kubectl runs kubectl in Namespace, and returns its standard output.
func (d *Driver) Kubectl(ctx context.Context, args ...string) (string, error) {
	cache := filepath.Join(filepath.Dir(d.kubeconfig), "kubectl-cache")
	command := []string{"kubectl", "--kubeconfig", d.kubeconfig, "--cache-dir", cache, "--request-timeout=1m", "--namespace", Namespace}
	return d.Run(ctx, append(command, args...)...)
}

// Logf prints a line of progress with the time of day.
func Logf(format string, args ...any) {
	fmt.Printf("%s %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// AllHosts returns the numbers of all hosts.
func (d *Driver) AllHosts() []int {
	hosts := make([]int, d.Hosts())
	for i := range hosts {
		hosts[i] = i + 1
	}
	return hosts
}
