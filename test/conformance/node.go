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

	"github.com/tripod-cluster/tripod/test/cluster"
)

// Upstream's test/e2e_node is a program of its own. It runs on the host of a cluster's only node. Its tests' names do not
// say which of them restart a kubelet, but their files do: here a name is ofNode, the file, a blank, and upstream's name.
const (
	ofNode      = "e2e_node/"
	nodeProgram = "e2e_node.test"
	nodeAccount = "e2e-node"
	nodeWork    = "/var/tmp/e2e-node" // on the host
)

var listedOfNode = regexp.MustCompile(`(?m)^\s+\S*/e2e_node/(\w+\.go):\d+: (.*?)\s*$`)

// listNode returns the names of the tests of e2e_node, without those that it shares with e2e.test.
func listNode(ctx context.Context, dir string) (names []string, err error) {
	c := exec.CommandContext(ctx, filepath.Join(dir, nodeProgram), "--list-tests")
	c.Dir = dir // it makes a directory where it runs
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s --list-tests: %w", nodeProgram, err)
	}
	for _, m := range listedOfNode.FindAllStringSubmatch(string(out), -1) {
		names = append(names, ofNode+m[1]+" "+m[2])
	}
	if len(names) == 0 {
		return nil, errors.New(nodeProgram + " --list-tests names no test")
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// upstreams is the name by which ginkgo knows a test.
func upstreams(name string) string {
	if strings.HasPrefix(name, ofNode) {
		_, name, _ = strings.Cut(name, " ")
	}
	return name
}

// onHost is how e2e_node is run.
type onHost struct {
	dir   string // of its program and ginkgo, as the host sees it
	token string
}

// command is what runs ginkgo, with its flags, on host 1.
func (h onHost) command(flags []string) []string {
	// The tests check the host against what a kubelet wants of it, unless they are given a list of their own.
	script := `rm -rf ` + nodeWork + `; mkdir ` + nodeWork + `; cd ` + nodeWork + `; echo 'os: Linux' >host.yaml; exec "$@"`
	return slices.Concat([]string{"in", "1", "sh", "-euc", script, "-", h.dir + "/ginkgo"}, flags, []string{h.dir + "/" + nodeProgram, "--",
		"--start-services=false", "--prepull-images=false", "--system-spec-file=" + nodeWork + "/host.yaml", "--config-dir=" + nodeWork,
		"--container-runtime-endpoint=unix:///run/containerd/containerd.sock", "--dns-domain=cluster.local", "--report-dir=" + nodeWork, "--bearer-token=" + h.token})
}

// fetch brings the report from the host.
func (h onHost) fetch(ctx context.Context, c cluster.Cluster, to string) error {
	report, err := c.Sh(context.WithoutCancel(ctx), 1, "cat "+nodeWork+"/junit_01.xml")
	if err != nil {
		return err
	}
	return os.WriteFile(to, []byte(report), 0o644)
}

// lendOpenPort serves the node's metrics on host 1's own address, at the port where tests want them without authentication.
func lendOpenPort(c cluster.Cluster) (io.Closer, error) {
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

// oneNode leaves host 1 the cluster's only node until undo is called, and returns a token with every right, the only
// credential that e2e_node takes.
func oneNode(ctx context.Context, c cluster.Cluster) (token string, undo func() error, err error) {
	var errs []error
	kubectl := func(args ...string) string {
		said, err := c.Kubectl(args...)
		errs = append(errs, err)
		return strings.TrimSpace(said)
	}
	systemctl := func(i int, verb string) {
		_, err := c.Sh(context.WithoutCancel(ctx), i, "systemctl "+verb+" noded")
		errs = append(errs, err)
	}
	forget := func() {
		kubectl("delete", "--ignore-not-found", "serviceaccount/"+nodeAccount, "clusterrolebinding/"+nodeAccount)
	}
	undo = func() error {
		errs = nil
		forget()
		for i := 2; i <= cluster.Hosts; i++ {
			systemctl(i, "start")
		}
		return errors.Join(errs...)
	}
	forget()
	for i := 2; i <= cluster.Hosts; i++ {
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
