package peer

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestUpdateFiles_ResumesAfterAFailure(t *testing.T) {
	dir := t.TempDir()
	config, kubeconfig := filepath.Join(dir, "controld.yaml"), filepath.Join(dir, "admin.kubeconfig")
	templates := map[string]string{
		config:     "listenAddress: NET.11\nloadBalancerAddresses: [192.0.2.200-192.0.2.219]\nsnapshotSSH: {address: 192.0.2.5}\n",
		kubeconfig: `{"clusters": [{"cluster": {"server": "https://NET.10:6443"}}, {"cluster": {"server": "https://192.0.2.99:6443"}}]}`,
	}
	identity := peer.Identity{Address: "198.51.100.11", Cluster: peer.Cluster{VIP: "198.51.100.10"}}
	if err := requestEdits(dir, identity, mappingsOf(historyOf(t, siteMapping).Moves)); err != nil {
		t.Fatal(err)
	}
	writeFile(t, config, strings.ReplaceAll(templates[config], "NET", "192.0.2"))
	writeFile(t, kubeconfig, "{")
	if err := UpdateFiles(peer.Config{StateDir: dir}, config, kubeconfig); err == nil || !hasPendingEdits(dir) {
		t.Fatalf("got %v for a damaged kubeconfig, want an error and the request kept", err)
	}
	writeFile(t, kubeconfig, strings.ReplaceAll(templates[kubeconfig], "NET", "192.0.2"))
	if err := UpdateFiles(peer.Config{StateDir: dir}, config, kubeconfig, filepath.Join(dir, "missing")); err != nil || hasPendingEdits(dir) {
		t.Fatalf("got %v, want success and the request removed", err)
	}
	for path, template := range templates {
		got, _ := os.ReadFile(path)
		if want := strings.ReplaceAll(template, "NET", "198.51.100"); string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestRequestEdits_KeepsChainedMappingsOnce(t *testing.T) {
	dir := t.TempDir()
	mappings := mappingsOf(historyOf(t, "192.0.2.102=192.0.2.103", "192.0.2.101=192.0.2.102").Moves)
	for range 2 {
		must(t, requestEdits(dir, peer.Identity{}, mappings))
	}
	var edits pendingEdits
	if err := readVersioned(filepath.Join(dir, PendingEditsFile), &edits); err != nil || len(edits.Mappings) != len(mappings) {
		t.Errorf("got %v and %v, want %v", edits.Mappings, err, mappings)
	}
}

func TestUpdateFiles_RefusesASymbolicLink(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "other"), `{"version":1}`)
	if err := os.Symlink("other", filepath.Join(dir, PendingEditsFile)); err != nil {
		t.Fatal(err)
	}
	if err := UpdateFiles(peer.Config{StateDir: dir}, ""); err == nil {
		t.Error("got no error, want one")
	}
}

func TestOpen_ReadsFormat1AndRefusesOthers(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, StateFile), `{"version":1,"applied":["1-a"],"history":{"serial":1,"moves":[
		{"id":"1-a","mapping":["fd00::1=fd00::2"],"peers":{"0000000000000007":{"from":"fd00::1","to":"fd00::2"}}}]}}`)
	state, err := Open(dir, peer.Identity{})
	if err != nil {
		t.Fatal(err)
	}
	if got := state.AlternateAddresses(7, "[fd00::1]:2380"); !slices.Equal(got, []string{"[fd00::2]:2380"}) || len(state.get().applied()) != 1 {
		t.Errorf("got the alternates %v and %+v, want one applied move to fd00::2", got, state.get())
	}
	for text, want := range map[string]string{`{"version":2}`: "later release", `{"version":`: "damaged"} {
		writeFile(t, filepath.Join(dir, StateFile), text)
		if _, err := Open(dir, peer.Identity{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestFallbackListeners_OpenOnlyTheRaftPort(t *testing.T) {
	cfg := peer.Default()
	cfg.ListenAddress = "192.0.2.11"
	if _, changed := fallbackListeners(cfg, "192.0.2.11", addresses("192.0.2.11")); changed {
		t.Error("got fallback listeners on a host that has its address, want none")
	}
	got, _ := fallbackListeners(cfg, "192.0.2.11", addresses("198.51.100.11"))
	if got.PeerAddress() != "0.0.0.0" || got.ListenAddress != "127.0.0.1" || !got.EtcdDisabled() {
		t.Errorf("got Raft on %s, the API on %s and etcd on %q, want only Raft reachable", got.PeerAddress(), got.ListenAddress, got.EtcdAddress())
	}
}
