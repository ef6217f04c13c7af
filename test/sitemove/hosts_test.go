//go:build cluster

package sitemove

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// host is the number of a fleet host.
type host int

const (
	// boundPeer and worker have their addresses in their configuration files.
	boundPeer host = 3
	worker    host = 4

	otherSubnet = "198.51.100"
	waitLimit   = 4 * time.Minute
)

var (
	site     = fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")}
	peers    = []host{1, 2, boundPeer}
	allHosts = []host{1, 2, boundPeer, worker}
)

func (h host) name() string    { return site.Host(int(h)) }
func (h host) address() string { return site.Addr(int(h)) }

// subnet returns the first three octets of the host's address.
func (h host) subnet() string { return h.address()[:strings.LastIndexByte(h.address(), '.')] }

// check runs a script, and returns an error unless it succeeds and prints all of texts.
func (h host) check(t *testing.T, script string, texts ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitLimit)
	defer cancel()
	out, err := site.Sh(ctx, int(h), "exec 2>&1; export KUBECONFIG=/etc/controld/admin.kubeconfig SUBNET="+h.subnet()+" ADDRESS="+h.address()+"\n"+script)
	if err == nil && slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		err = fmt.Errorf("host %d: %s\ngot\n%s\nwant %q", h, script, out, texts)
	}
	return strings.TrimSpace(out), err
}

func (h host) run(t *testing.T, script string, texts ...string) string {
	t.Helper()
	out, err := h.check(t, script, texts...)
	must(t, err)
	return out
}

// await repeats a script until it succeeds and prints all of texts.
func (h host) await(t *testing.T, script string, texts ...string) {
	t.Helper()
	poll.UntilNoError(t, waitLimit, script, func() error {
		_, err := h.check(t, script, texts...)
		return err
	}, poll.Every(2*time.Second))
}

// awaitFromOutside repeats a command on the switch until it succeeds.
func awaitFromOutside(t *testing.T, command ...string) {
	t.Helper()
	poll.UntilNoError(t, waitLimit, strings.Join(command, " "), func() error {
		_, err := site.Run(t.Context(), command...)
		return err
	}, poll.Every(time.Second))
}

// powerOffAndShip powers the site off, and configures its hosts for another subnet.
func powerOffAndShip(t *testing.T, subnet string) {
	t.Helper()
	host(1).run(t, "controld poweroff --yes --deadline 3m")
	for _, h := range allHosts {
		poll.Until(t, waitLimit, h.name()+" is off", func() bool {
			_, err := site.Do(t.Context(), "pid", strconv.Itoa(int(h)))
			return err != nil
		}, poll.Every(time.Second))
		must(t, site.Stop(t.Context(), int(h)))
		must(t, site.SetAddress(t.Context(), int(h), strings.Replace(h.address(), h.subnet(), subnet, 1)))
	}
}

func boot(t *testing.T, hosts ...host) {
	t.Helper()
	t.Logf("booting the hosts %v", hosts)
	for _, h := range hosts {
		must(t, site.Start(t.Context(), int(h)))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
