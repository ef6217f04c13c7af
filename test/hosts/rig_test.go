//go:build cluster

package hosts

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// host is the number of a fleet host.
type host int

const (
	peer host = iota + 1 // It is a node too.
	worker
	clone
)

var hosts = fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")}

// try runs a shell script and returns both of its outputs. $NET is the fleet's /24, and $PEER is the peer's /32 address.
func (h host) try(t *testing.T, script string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	out, err := hosts.Sh(ctx, int(h), "exec 2>&1; export DEBIAN_FRONTEND=noninteractive KUBECONFIG=/etc/controld/admin.kubeconfig NET="+hosts.Net+" PEER=192.0.2.1\n"+script)
	return strings.TrimSpace(out), err
}

// check returns an error unless the script has the wanted outcome and prints all of texts.
func (h host) check(t *testing.T, wantSuccess bool, script string, texts []string) (string, error) {
	out, err := h.try(t, script)
	if (err == nil) != wantSuccess || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		return out, fmt.Errorf("host %d: %s\ngot success=%v and\n%s\nwant success=%v and %q", h, script, err == nil, out, wantSuccess, texts)
	}
	return out, nil
}

func (h host) run(t *testing.T, script string, texts ...string) string {
	t.Helper()
	out, err := h.check(t, true, script, texts)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (h host) expectFailure(t *testing.T, script string, texts ...string) {
	t.Helper()
	if _, err := h.check(t, false, script, texts); err != nil {
		t.Fatal(err)
	}
}

// await repeats a script until it succeeds and prints all of texts.
func (h host) await(t *testing.T, script string, texts ...string) {
	t.Helper()
	poll.UntilNoError(t, 3*time.Minute, "the command succeeds", func() error {
		_, err := h.check(t, true, script, texts)
		return err
	}, poll.Every(2*time.Second))
}

// expectPreflight checks one result of `noded preflight`.
func (h host) expectPreflight(t *testing.T, check, status, text string) {
	t.Helper()
	out, err := h.try(t, "noded preflight -o json $PEER 2>/dev/null")
	var report struct {
		OK     bool
		Checks []struct{ Check, Status, Message, Fix string }
	}
	if json.Unmarshal([]byte(out), &report) == nil && report.OK == (err == nil) {
		for _, r := range report.Checks {
			if r.Check == check && r.Status == status && strings.Contains(r.Message+r.Fix, text) {
				return
			}
		}
	}
	t.Fatalf("host %d: got success=%v and\n%s\nwant the check %s to be %s with %q", h, err == nil, out, check, status, text)
}
