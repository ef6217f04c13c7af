package upkeep

import (
	"encoding/pem"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// validDesiredState returns a state with two CAs and two keys, as during a CA rotation.
func validDesiredState(t *testing.T) upkeepapi.DesiredState {
	server := httptest.NewTLSServer(nil)
	server.Close()
	config := &upkeepapi.Apt{Peers: []string{"192.0.2.1:6443", "[2001:db8::1]:6443"}, Password: "0f", PeerPassword: "a1", Version: "0.1.0~991+later"}
	for _, name := range []string{"Tripod cluster's supply", strings.Repeat("long", 100)} {
		key, err := apt.NewKey(name, []byte(name))
		must(t, err)
		public, err := key.Public()
		must(t, err)
		config.Keyring = append(config.Keyring, public...)
		config.CA = append(config.CA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})...)
	}
	return upkeepapi.DesiredState{Apt: config, Order: &upkeepapi.Task{ID: "ab2c-0-look-0", Act: upkeepapi.Preflight, Packages: upkeepapi.Versions{"libstdc++6:i386": "1:12.2.0-14+deb12u1"}}}
}

func TestRun_RefusesInvalidValues(t *testing.T) {
	for name, change := range map[string]func(upkeepapi.DesiredState){
		"valid":                 func(upkeepapi.DesiredState) {},
		"apt: quote in peer":    func(d upkeepapi.DesiredState) { d.Apt.Peers[0] = `a "b";:1` },
		"apt: zone in peer":     func(d upkeepapi.DesiredState) { d.Apt.Peers[0] = `[fe80::1%a "b";]:1` },
		"apt: host name":        func(d upkeepapi.DesiredState) { d.Apt.Peers[0] = "mirror.example:443" },
		"apt: password":         func(d upkeepapi.DesiredState) { d.Apt.Password += "\n" },
		"apt: peer password":    func(d upkeepapi.DesiredState) { d.Apt.PeerPassword += " machine" },
		"apt: version":          func(d upkeepapi.DesiredState) { d.Apt.Version += "\nPackage: *" },
		"apt: CA":               func(d upkeepapi.DesiredState) { d.Apt.CA = append(d.Apt.CA, "text"...) },
		"apt: keyring":          func(d upkeepapi.DesiredState) { d.Apt.Keyring = d.Apt.Keyring[:len(d.Apt.Keyring)-1] },
		"task: ID":              func(d upkeepapi.DesiredState) { d.Order.ID = "a\nb" },
		"task: path as package": func(d upkeepapi.DesiredState) { d.Order.Packages["./a.deb"] = "1" },
		"task: removal suffix":  func(d upkeepapi.DesiredState) { d.Order.Packages["noded"] = "1-" },
		"task: rollback":        func(d upkeepapi.DesiredState) { d.Order.RollbackFrom = "*" },
	} {
		t.Run(name, func(t *testing.T) {
			calls, a, desired := installFailingAptAndDpkg(t), newAgent(t), validDesiredState(t)
			change(desired)
			writeFile(t, a.desiredStateFile(), "")
			must(t, writeJSON(a.desiredStateFile(), desired, 0o600))
			must(t, a.Run(t.Context()))
			var r upkeepapi.Report
			must(t, readJSON(a.file("report.json"), &r))
			if want := name != "valid"; strings.Contains(r.Failed, "refused invalid input") != want || (calls() == "") != want {
				t.Errorf("got the report %+v and the calls %q, want refused=%t", r, calls(), want)
			}
			if _, err := os.Stat(a.Root + "/etc/apt"); (err != nil) != strings.HasPrefix(name, "apt:") {
				t.Errorf("got %v for /etc/apt, want it written only for valid settings", err)
			}
		})
	}
}

func TestRun_ReadsOnlySmallRegularFiles(t *testing.T) {
	for name, create := range map[string]func(target, path string) error{
		"symbolic link": os.Symlink,
		"hard link":     os.Link,
		"FIFO":          func(_, path string) error { return unix.Mkfifo(path, 0o600) },
		"large file": func(_, path string) error {
			return os.WriteFile(path, []byte("{}"+strings.Repeat(" ", maxDesiredStateSize)), 0o600)
		},
	} {
		a := newAgent(t)
		target := filepath.Join(filepath.Dir(a.desiredStateFile()), "target")
		writeFile(t, target, "{}")
		must(t, create(target, a.desiredStateFile()))
		if first, second := a.Run(t.Context()), a.Run(t.Context()); first == nil || second != nil {
			t.Errorf("%s: got %v and then %v, want the file refused and discarded", name, first, second)
		}
	}
}

func TestWithDaemonSocket_RefusesSymbolicLink(t *testing.T) {
	t.Chdir(t.TempDir())
	listener, err := net.Listen("unix", "socket")
	must(t, err)
	defer listener.Close()
	connect := func(path string) error {
		c, err := net.Dial("unix", path)
		if err != nil {
			return err
		}
		return c.Close()
	}
	must(t, os.Symlink("socket", "link"))
	must(t, WithDaemonSocket("socket", connect))
	if WithDaemonSocket("link", connect) == nil {
		t.Error("got a connection through a link, want an error")
	}
}
