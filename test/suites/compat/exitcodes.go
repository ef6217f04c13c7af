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
	"strings"
	"time"
)

// An exitCodeCase is a command line and the situation in which it runs.
type exitCodeCase struct {
	command        string
	situation      string
	extraConfig    string // is added to the configuration file
	daemonResponse string // is the daemon's answer to every request; without one, no daemon runs
}

const (
	farFuture       = `"2200-01-01T00:00:00Z"`
	healthyPeerJSON = `"leader": "a", "certificatesExpire": ` + farFuture + `, "peers": [{"name": "a", "voter": true, "leader": true, "reachable": true}]`
	healthyNodeJSON = `"running": true, "joined": true, "ready": "True", "clientCertificateExpires": ` + farFuture + `, "servingCertificateExpires": ` + farFuture

	// The daemons evaluate their own status, and send the resulting warnings with it.
	nodeNotReadyJSON = `"health": [{"code": "node-not-ready", "severity": "critical", "host": "b", "message": "node b is not ready"}], `
	dnsFailingJSON   = `"health": [{"code": "cluster-dns-failing", "severity": "critical", "message": "no answer"}], `
)

var exitCodeCases = []exitCodeCase{
	{command: "controld version", situation: "success"},
	{command: "controld no-such-command", situation: "unknown command"},
	{command: "controld snapshot no-such-command", situation: "unknown subcommand"},
	{command: "controld status --no-such-flag", situation: "unknown flag"},
	{command: "controld config --check", situation: "valid file"},
	{command: "controld config --check", situation: "unknown key", extraConfig: "noSuchKey: 1"},
	{command: "controld status", situation: "healthy", daemonResponse: `{"ready": true, ` + healthyPeerJSON + `}`},
	{command: "controld status", situation: "a node is not ready", daemonResponse: `{"ready": true, "nodes": [{"name": "b", "ready": "False"}], ` + nodeNotReadyJSON + healthyPeerJSON + `}`},
	{command: "controld status", situation: "the peer is not ready", daemonResponse: `{"ready": false, ` + healthyPeerJSON + `}`},
	{command: "controld status", situation: "invalid response", daemonResponse: "not JSON"},
	{command: "controld status", situation: "not running"},
	{command: "controld member list", situation: "not running"},
	{command: "controld upgrade status", situation: "no upgrade", daemonResponse: `{}`},
	{command: "controld upgrade status", situation: "the preflight check failed", daemonResponse: `{"id": "1", "stage": "look", "stopped": ["a disk is full"]}`},
	{command: "controld snapshot verify no-such-file.db", situation: "missing file"},

	{command: "noded version", situation: "success"},
	{command: "noded no-such-command", situation: "unknown command"},
	{command: "noded status --no-such-flag", situation: "unknown flag"},
	{command: "noded config --check", situation: "valid file"},
	{command: "noded config --check", situation: "unknown key", extraConfig: "noSuchKey: 1"},
	{command: "noded status", situation: "healthy", daemonResponse: `{` + healthyNodeJSON + `}`},
	{command: "noded status", situation: "DNS fails", daemonResponse: `{"dnsProblem": "no answer", ` + dnsFailingJSON + healthyNodeJSON + `}`},
	{command: "noded status", situation: "not joined"},
	{command: "noded why connection a/b a/c:80", situation: "allowed", daemonResponse: `{"allowed": true}`},
	{command: "noded why connection a/b a/c:80", situation: "forbidden", daemonResponse: `{"allowed": false}`},

	{command: "tripod-pack version", situation: "success"},
	{command: "tripod-pack no-such-command", situation: "unknown command"},
}

// daemonSockets are the paths under /run at which the commands reach their daemons.
var daemonSockets = map[string]string{"controld": "controld/admin.sock", "noded": "noded/status.sock"}

// listExitCodeFeatures runs every exitCodeCase and lists its exit code.
func listExitCodeFeatures(tree *sourceTree, _ features) (features, error) {
	programs, err := tree.buildPrograms()
	if err != nil {
		return nil, err
	}
	out := features{}
	for _, c := range exitCodeCases {
		name, _, _ := strings.Cut(c.command, " ")
		code, err := c.run(programs[name].executable)
		if err != nil {
			return nil, fmt.Errorf("%s (%s): %w", c.command, c.situation, err)
		}
		out.add(name, "%s (%s) exits with %d", c.command, c.situation, code)
	}
	return out, nil
}

// run runs the command in its own mount and network namespaces, with a temporary directory as /run and without a
// PATH, so that it cannot reach a daemon or systemd on this machine.
func (c exitCodeCase) run(executable string) (code int, err error) {
	dir, err := os.MkdirTemp("", "exit") // short, because it holds a socket
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	args := strings.Fields(c.command)[1:]
	if socket, isDaemon := daemonSockets[filepath.Base(executable)]; isDaemon {
		config := filepath.Join(dir, "config.yaml")
		if err := os.WriteFile(config, fmt.Appendf(nil, "stateDir: %s/state\n%s\n", dir, c.extraConfig), 0o600); err != nil {
			return 0, err
		}
		args = append(args, "--config", config)
		if c.daemonResponse != "" {
			daemon, err := serveResponse(filepath.Join(dir, socket), c.daemonResponse)
			if err != nil {
				return 0, err
			}
			defer daemon.Close()
		}
	}
	const script = `mount --no-mtab --bind . /run && touch started && export PATH=/nonexistent && exec "$@"`
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	command := exec.CommandContext(ctx, "unshare", append([]string{"--mount", "--net", "sh", "-c", script, "sh", executable}, args...)...)
	command.Dir = dir
	output, err := command.CombinedOutput()
	if _, notStarted := os.Stat(filepath.Join(dir, "started")); notStarted != nil {
		return 0, fmt.Errorf("cannot make the namespaces, which needs root: %w: %s", errors.Join(err, notStarted), output)
	}
	return command.ProcessState.ExitCode(), ctx.Err()
}

// serveResponse answers every HTTP request at a Unix socket with the same body.
func serveResponse(socket, body string) (io.Closer, error) {
	if err := os.MkdirAll(filepath.Dir(socket), 0o700); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	s := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })}
	go s.Serve(l)
	return s, nil
}
