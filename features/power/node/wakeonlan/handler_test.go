package wakeonlan

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func TestHandler_ShutsDownOnlyThisHostAndBoot(t *testing.T) {
	prerequisite.Programs(t, "ip")
	const mac, virtual = "00:00:5e:00:53:01", "00:00:5e:00:53:03"
	if output, err := exec.Command("ip", "link", "add", "address", virtual, "type", "veth").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	bootIDPath := filepath.Join(t.TempDir(), "boot_id")
	if err := os.WriteFile(bootIDPath, []byte("current\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for query, want := range map[string]int{
		"bootID=current&mac=" + mac:            http.StatusAccepted,
		"bootID=current&mac=" + virtual:        http.StatusConflict,
		"bootID=earlier&mac=" + mac:            http.StatusConflict,
		"bootID=current&mac=00:00:5e:00:53:02": http.StatusConflict,
		"bootID=current":                       http.StatusBadRequest,
		"mac=" + mac:                           http.StatusBadRequest,
	} {
		down, response := false, httptest.NewRecorder()
		h := &handler{bootIDPath: bootIDPath, log: slog.New(slog.DiscardHandler), shutDown: func(context.Context) error { down = true; return nil }}
		h.enableWake = func(address net.HardwareAddr) error {
			if address.String() == mac { // No virtual interface supports Wake-on-LAN.
				return nil
			}
			return Enable(address)
		}
		h.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/poweroff?"+query, nil))
		if response.Code != want || down != (want == http.StatusAccepted) {
			t.Errorf("%s: got status %d (%s) and shutdown %t, want status %d", query, response.Code, response.Body, down, want)
		}
	}
}

// This test powers its host off. test/suites/autoscaling runs it on a fleet host, and checks that the host goes off.
func TestHandler_ShutsDownFleetHost(t *testing.T) {
	bootID := os.Getenv("TRIPOD_SHUTDOWN_BOOT_ID")
	if bootID == "" {
		t.Skip("run `make suite NAME=autoscaling`")
	}
	if container, err := os.ReadFile("/run/systemd/container"); err != nil || strings.TrimSpace(string(container)) != "fleet" {
		t.Fatalf("got the container type %q, %v, want a fleet host", container, err)
	}
	h, response := NewHandler(slog.Default()).(*handler), httptest.NewRecorder()
	h.enableWake = func(net.HardwareAddr) error { return nil }
	h.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/poweroff?mac=00:00:5e:00:53:01&bootID="+bootID, nil))
	if response.Code != http.StatusAccepted {
		t.Errorf("got status %d (%s), want 202", response.Code, response.Body)
	}
}

func TestEnable_NeedsTheNICThatOwnsTheAddress(t *testing.T) {
	capable, incapable, generated := net.HardwareAddr{1}, net.HardwareAddr{2}, net.HardwareAddr{3}
	for _, test := range []struct {
		bond, requested net.HardwareAddr
		want            bool
	}{{capable, capable, true}, {generated, capable, true}, {incapable, incapable, false}, {generated, generated, false}} {
		links := []netlink.Link{
			&netlink.Bond{LinkAttrs: netlink.LinkAttrs{Name: "bond0", HardwareAddr: test.bond}},
			&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "eth0", HardwareAddr: test.bond, PermHWAddr: capable, Slave: &netlink.BondSlave{}}},
			&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "eth1", HardwareAddr: test.bond, PermHWAddr: incapable, Slave: &netlink.BondSlave{}}},
		}
		err := enableOnLinks(links, test.requested, func(name string) error {
			if name != "eth0" {
				return unix.EOPNOTSUPP
			}
			return nil
		})
		if (err == nil) != test.want {
			t.Errorf("%s on a bond with %s: got %v, want success=%t", test.requested, test.bond, err, test.want)
		}
	}
}
