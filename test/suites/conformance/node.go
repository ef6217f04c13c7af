package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// Upstream's test/e2e_node is a separate binary that runs on the host of a single-node cluster. Only a test's file
// shows whether it restarts the kubelet, so test names here consist of nodeTestPrefix, the file, a space and the
// upstream name.
const (
	nodeTestPrefix  = "e2e_node/"
	nodeProgram     = "e2e_node.test"
	nodeAccount     = "e2e-node"
	nodeTestWorkDir = "/var/tmp/e2e-node" // on the host
)

var nodeTestLine = regexp.MustCompile(`(?m)^\s+\S*/e2e_node/(\w+\.go):\d+: (.*?)\s*$`)

// listNodeTests returns the names of the tests of e2e_node, without those that it shares with e2e.test.
func listNodeTests(ctx context.Context, dir string) (names []string, err error) {
	c := exec.CommandContext(ctx, filepath.Join(dir, nodeProgram), "--list-tests")
	c.Dir = dir // it makes a directory where it runs
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s --list-tests: %w", nodeProgram, err)
	}
	for _, m := range nodeTestLine.FindAllStringSubmatch(string(out), -1) {
		names = append(names, nodeTestPrefix+m[1]+" "+m[2])
	}
	if len(names) == 0 {
		return nil, errors.New(nodeProgram + " --list-tests names no test")
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// upstreamName is the name by which ginkgo knows a test.
func upstreamName(name string) string {
	if strings.HasPrefix(name, nodeTestPrefix) {
		_, name, _ = strings.Cut(name, " ")
	}
	return name
}

// nodeRunner runs e2e_node on a fleet host.
type nodeRunner struct {
	dir   string // the host's path of the directory with e2e_node.test and ginkgo
	token string
}

// command returns the fleet arguments that run ginkgo with the flags on host 1.
func (h nodeRunner) command(flags []string) []string {
	// The tests validate the host against the kubelet's requirements unless they get a custom system spec.
	script := `rm -rf ` + nodeTestWorkDir + `; mkdir ` + nodeTestWorkDir + `; cd ` + nodeTestWorkDir + `; echo 'os: Linux' >host.yaml; exec "$@"`
	return slices.Concat([]string{"in", "1", "sh", "-euc", script, "-", h.dir + "/ginkgo"}, flags, []string{h.dir + "/" + nodeProgram, "--",
		"--start-services=false", "--prepull-images=false", "--system-spec-file=" + nodeTestWorkDir + "/host.yaml", "--config-dir=" + nodeTestWorkDir,
		"--container-runtime-endpoint=unix:///run/containerd/containerd.sock", "--dns-domain=cluster.local", "--report-dir=" + nodeTestWorkDir, "--bearer-token=" + h.token})
}

// fetchJUnitReport copies the JUnit report from the host.
func (h nodeRunner) fetchJUnitReport(ctx context.Context, c testbed.Cluster, to string) error {
	report, err := c.Sh(context.WithoutCancel(ctx), 1, "cat "+nodeTestWorkDir+"/junit_01.xml")
	if err != nil {
		return err
	}
	return os.WriteFile(to, []byte(report), 0o644)
}

// serveReadOnlyPort serves the node's metrics on 127.0.0.1:10255 of host 1, where the tests expect the kubelet's
// unauthenticated port.
func serveReadOnlyPort(c testbed.Cluster) (io.Closer, error) {
	var l net.Listener
	err := c.Inside(c.Host(1), func() (err error) { l, err = net.Listen("tcp", "127.0.0.1:10255"); return err })
	if err != nil {
		return nil, fmt.Errorf("open a port for the node's metrics: %w", err)
	}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !slices.Contains([]string{"/metrics", "/metrics/cadvisor", "/metrics/resource"}, r.URL.Path) {
			http.NotFound(w, r)
		} else if page, err := c.Kubectl("get", "--raw", "/api/v1/nodes/"+c.Host(1)+"/proxy"+r.URL.Path); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
		} else {
			_, _ = fmt.Fprintln(w, page)
		}
	})}
	go func() { _ = server.Serve(l) }()
	return server, nil
}

// reduceToOneNode makes host 1 the only node until undo is called. It returns a cluster-admin token, the only kind of
// credential that e2e_node accepts.
func reduceToOneNode(ctx context.Context, c testbed.Cluster) (token string, undo func() error, err error) {
	var errs []error
	kubectl := func(args ...string) string {
		output, err := c.Kubectl(args...)
		errs = append(errs, err)
		return strings.TrimSpace(output)
	}
	systemctl := func(i int, verb string) {
		_, err := c.Sh(context.WithoutCancel(ctx), i, "systemctl "+verb+" noded")
		errs = append(errs, err)
	}
	deleteAccount := func() {
		kubectl("delete", "--ignore-not-found", "serviceaccount/"+nodeAccount, "clusterrolebinding/"+nodeAccount)
	}
	undo = func() error {
		errs = nil
		deleteAccount()
		for i := 2; i <= testbed.Hosts; i++ {
			systemctl(i, "start")
		}
		return errors.Join(errs...)
	}
	deleteAccount()
	for i := 2; i <= testbed.Hosts; i++ {
		systemctl(i, "stop")
		kubectl("delete", "--ignore-not-found", "node", c.Host(i))
	}
	kubectl("create", "serviceaccount", nodeAccount)
	kubectl("create", "clusterrolebinding", nodeAccount, "--clusterrole=cluster-admin", "--serviceaccount=default:"+nodeAccount)
	token = kubectl("create", "token", nodeAccount, "--duration=12h")
	if err := errors.Join(errs...); err != nil {
		return "", nil, errors.Join(fmt.Errorf("make host 1 the only node: %w", err), undo())
	}
	return token, undo, nil
}
