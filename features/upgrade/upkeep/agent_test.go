package upkeep

import (
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(content), 0o755))
}

// installFailingAptAndDpkg replaces apt-get and dpkg by programs that fail, and returns a function that lists their calls.
func installFailingAptAndDpkg(t *testing.T) (calls func() string) {
	dir := t.TempDir()
	for _, name := range []string{"apt-get", "dpkg"} {
		writeFile(t, filepath.Join(dir, name), "#!/bin/sh\necho $TRIPOD_SKIP_DOWNGRADE_CHECK "+name+" \"$@\" >>"+dir+"/calls\nexit 1\n")
	}
	t.Setenv("PATH", dir)
	return func() string {
		b, _ := os.ReadFile(filepath.Join(dir, "calls")) // absent without a call
		return string(b)
	}
}

func newAgent(t *testing.T) Agent {
	return Agent{Place: Place{Daemon: "controld", Root: t.TempDir()}, Log: slog.New(slog.DiscardHandler)}
}

func TestInstall_RollsBackUnlessTaskIsIrreversible(t *testing.T) {
	for _, oneWay := range []bool{false, true} {
		calls, a := installFailingAptAndDpkg(t), newAgent(t)
		writeFile(t, a.file("old/controld_1_amd64.deb"), "")
		err := a.install(t.Context(), &acceptedTask{Task: upkeepapi.Task{Act: upkeepapi.Install, OneWay: oneWay}, Change: &packageChange{To: upkeepapi.Versions{"controld": "2"}}})
		if rolledBack := strings.Contains(calls(), "controld_1_amd64.deb"); rolledBack == oneWay || err == nil || strings.Contains(err.Error(), "store format") != oneWay {
			t.Errorf("one-way %t: rolled back %t with the error %v, want %t", oneWay, rolledBack, err, !oneWay)
		}
		if skips := strings.Contains(calls(), "1 dpkg "); skips == oneWay || strings.Contains(calls(), "1 apt-get ") {
			t.Errorf("one-way %t: got the calls\n%s\nwant only a rollback to skip the downgrade check", oneWay, calls())
		}
	}
}

func TestApt_ListsAreFetchedWhenAnUpgradeBringsThePeerPassword(t *testing.T) {
	calls, a := installFailingAptAndDpkg(t), newAgent(t)
	for range 2 {
		must(t, a.setUpApt(upkeepapi.DesiredState{Upgrading: true, Apt: &upkeepapi.Apt{Password: "node", PeerPassword: "peer"}}))
	}
	if got := strings.Count(calls(), " update\n"); got != 1 {
		t.Errorf("got %d calls of apt-get update, want 1", got)
	}
}

// controld and noded on one host both write apt's files. The real apt decides which password it sends.
func TestApt_NodedKeepsPeerPasswordWhileHostIsPeer(t *testing.T) {
	prerequisite.Programs(t, "/usr/lib/apt/apt-helper")
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		_, _ = io.WriteString(w, password)
	}))
	defer server.Close()
	root := t.TempDir()
	node := upkeepapi.Apt{Peers: []string{server.Listener.Addr().String()}, Password: "node", CA: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})}
	peer := node
	peer.PeerPassword = "peer"
	sent := func() string {
		t.Helper()
		conf, answer := filepath.Join(root, "apt.conf"), filepath.Join(t.TempDir(), "answer")
		writeFile(t, conf, `Dir "`+root+`"; APT::Sandbox::User ""; Acquire::https::Proxy "DIRECT"; Dir::Etc::Parts "none"; Acquire::https::CaInfo "`+root+aptConfigDir+`/ca.crt";`+"\n")
		c := exec.Command("/usr/lib/apt/apt-helper", "download-file", server.URL+upkeepapi.AptPath+"Packages", answer)
		c.Env = []string{"APT_CONFIG=" + conf}
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("apt-helper: %v\n%s", err, out)
		}
		b, err := os.ReadFile(answer)
		must(t, err)
		return string(b)
	}
	writeFile(t, filepath.Join(root, peerIdentityFile), "{}")
	must(t, writeApt(peer, root))
	must(t, writeApt(node, root))
	if got := sent(); got != "peer" {
		t.Errorf("on a peer: apt sent %q, want the peer's password", got)
	}
	must(t, os.Remove(filepath.Join(root, peerIdentityFile)))
	must(t, writeApt(node, root))
	if _, err := os.Stat(filepath.Join(root, PeerAuthFile)); sent() != "node" || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("on a former peer: apt sent %q (the peer's file: %v), want the node's password and no file", sent(), err)
	}
}

func TestApt_PeerWithAnotherStateDirKeepsItsPassword(t *testing.T) {
	root := t.TempDir()
	writeFile(t, root+"/etc/controld/admin.kubeconfig", "")
	must(t, writeApt(upkeepapi.Apt{Peers: []string{"192.0.2.1:6443"}, Password: "node", PeerPassword: "peer"}, root))
	must(t, writeApt(upkeepapi.Apt{Peers: []string{"192.0.2.1:6443"}, Password: "node"}, root))
	if _, err := os.Stat(filepath.Join(root, PeerAuthFile)); err != nil {
		t.Errorf("after noded wrote apt's files: got %v, want the peer's password kept", err)
	}
}
