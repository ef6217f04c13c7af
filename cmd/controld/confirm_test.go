package main

import (
	"cmp"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/features/upgrade"
)

// fakeDaemon records whether it gets a changing request. By default it fails most changes, so that a command ends there.
type fakeDaemon struct {
	acceptsChanges, failsPreviews bool
	plan                          upgrade.Plan
	dnsSettings                   string
	changed                       atomic.Bool
	handler                       http.Handler // If set, it answers all requests.
}

const heldNamespace = `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": {"tripod.dev/import": "held"}, "annotations": {"tripod.dev/import-held-count": "0"}}}`

// kubernetesResponses lead an import, its start and the restore of a PVC to their first write.
var kubernetesResponses = map[string]string{
	"/api":  `{}`,
	"/apis": `{"groups": [{"name": "admissionregistration.k8s.io", "versions": [{"groupVersion": "admissionregistration.k8s.io/v1", "version": "v1"}]}]}`,
	"/apis/admissionregistration.k8s.io/v1": `{"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": "admissionregistration.k8s.io/v1",
		"resources": [{"name": "validatingadmissionpolicies", "kind": "ValidatingAdmissionPolicy"}]}`,
	"/api/v1/namespaces":      `{"apiVersion": "v1", "kind": "NamespaceList", "items": [` + heldNamespace + `]}`,
	"/api/v1/namespaces/shop": heldNamespace,

	"/apis/storage.k8s.io/v1/storageclasses/local": `{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "disks.tripod.dev"}`,
	shopClaimsPath: `{"apiVersion": "v1", "kind": "PersistentVolumeClaim"}`,
}

const shopClaimsPath = "/api/v1/namespaces/shop/persistentvolumeclaims"

func (d *fakeDaemon) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path, dryRun := strings.CutPrefix(r.URL.Path, "/dry-run")
	// These routes take a dry run as a field of the request.
	if slices.Contains([]string{securityapi.HardenRoute.Path, powerapi.PoweroffPath, readdressapi.ReaddressPath}, path) {
		var request struct{ DryRun bool }
		dryRun = json.NewDecoder(r.Body).Decode(&request) == nil && request.DryRun
	}
	dryRun = dryRun || path == shopClaimsPath && r.URL.Query().Has("dryRun")
	changes := r.Method != http.MethodGet && !dryRun && path != replacement.PlanRoute.Path
	d.changed.CompareAndSwap(false, changes)
	switch {
	case d.handler != nil:
		d.handler.ServeHTTP(w, r)
	case d.failsPreviews && !changes:
		http.Error(w, "no preview", http.StatusInternalServerError)
	case strings.HasPrefix(path, "/v1/upgrade"):
		_ = json.NewEncoder(w).Encode(upgrade.CompactProgress{Plan: d.plan})
	case path == "/v1/applications" && !changes:
		fmt.Fprint(w, `[{"name": "shop"}]`)
	case path == "/v1/applications":
		fmt.Fprint(w, `[]`)
	case changes && !d.acceptsChanges:
		http.Error(w, "the test ends here", http.StatusConflict)
	case path == securityapi.CertificatesRoute.Path:
		_ = json.NewEncoder(w).Encode(securityapi.AllCertificates{Authorities: []securityapi.Authority{{Generation: 2}}})
	case path == "/v1/dns" && d.dnsSettings != "":
		fmt.Fprint(w, d.dnsSettings)
	case path == replacement.PlanRoute.Path:
		fmt.Fprint(w, `{"name": "a", "changes": true}`)
	case path == sitebackup.FindSetRoute.Path:
		fmt.Fprint(w, `{"state": "complete", "volumes": [{"namespace": "shop", "name": "data", "outcome": "saved"}]}`)
	case path == shopClaimsPath+"/data":
		http.NotFound(w, r)
	case strings.HasPrefix(path, "/api"):
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, cmp.Or(kubernetesResponses[path], `{"apiVersion": "v1", "kind": "List", "items": []}`))
	case path == trashapi.ListRoute.Path:
		fmt.Fprint(w, `{"volumes": [{"location": "a", "handle": "default/pvc-1", "claim": "shop/data"}]}`)
	case path == sitebackup.ListRoute.Path:
		fmt.Fprint(w, `{"sets": [{"format": 1, "id": "20270102-020000", "state": "complete"}]}`)
	case strings.HasPrefix(path, "/v1/storage/"):
		fmt.Fprint(w, `{"done": true}`)
	case path == "/v1/status":
		fmt.Fprint(w, `{"ready": true, "nodes": [{"name": "worker"}], "peers": [{"id": "1", "name": "a", "voter": true, "leader": true, "reachable": true}]}`)
	default:
		fmt.Fprint(w, "null")
	}
}

// run runs a command line against the daemon, as helptest.Run does.
func (d *fakeDaemon) run(t *testing.T, line, typed string) helptest.Result {
	t.Helper()
	return d.runProgram(t, root(), line, typed)
}

func (d *fakeDaemon) runProgram(t *testing.T, program *cobra.Command, line, typed string) helptest.Result {
	t.Helper()
	dir := t.TempDir()
	t.Chdir(dir)
	listener, err := net.Listen("unix", "socket")
	if err = errors.Join(err, os.WriteFile("config", []byte("stateDir: "+dir), 0o600), os.WriteFile("peer.json", []byte(`{"format": 1, "id": "1", "name": "a", "address": "192.0.2.1"}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	defer listener.Close() // If Serve closed it later, that would remove the next run's socket, which has the same relative path.
	server := &http.Server{Handler: d}
	go server.Serve(listener)
	defer server.Close()
	defer func(original *peer.Admin) { admin = original }(admin)
	admin = peer.NewAdmin("socket")
	api := httptest.NewServer(d)
	defer api.Close()
	defer func(original string) { adminKubeconfigPath = original }(adminKubeconfigPath)
	adminKubeconfigPath = "kubeconfig"
	const kubeconfig = "current-context: a\ncontexts: [{name: a, context: {cluster: a}}]\nclusters: [{name: a, cluster: {server: %q}}]\n"
	if err := os.WriteFile(adminKubeconfigPath, fmt.Appendf(nil, kubeconfig, api.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	return helptest.Run(t, program, "--config=config "+line, typed)
}

func TestDisruptiveCommands_ChangeNothingUnlessConfirmed(t *testing.T) {
	keyring := filepath.Join(t.TempDir(), "keyring")
	if err := os.WriteFile(keyring, []byte("[client.tripod]\n\tkey = dGVzdA==\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	arguments := map[string]string{
		"applications remove": "shop", "certificates import": writeCertificate(t), "certificates names remove": "api.example.com",
		"backup delete": "latest", "backup restore": "latest -n shop --pvc data", "config apply": writeSiteFile(t, "backupKeep: 3\n"),
		"dns host remove": "nas.example.com", "dns stub remove": "corp.example.com", "import": "--kubeconfig kubeconfig",
		"fencing fence": "a", "member remove": "a", "member replace": "a --with b", "networks add": "ipv6", "networks expand": "10.240.0.0/12",
		"node power cycle": "a", "node power off": "a", "node replace": "a", "readdress": "192.0.2.1=192.0.2.2", "supply remove": "shop", "token delete": "abc123",
		"storage connect": "192.0.2.1 --pool rbd --keyring " + keyring, "storage disk add": "a /dev/sdb", "storage disk remove": "1", "storage enable": "a b c",
		"volume erase": "pvc-1", "kubeconfig revoke": "ann", "node remove": "a",
	}
	refuseInScripts := []string{"backup delete", "backup restore", "certificates retire", "fencing fence", "import", "import start", "node replace", "poweroff", "volume erase"}
	// These commands use systemd or fixed paths, so a unit test must not run them.
	actOnHost := []string{"follow", "join", "recover", "reset", "snapshot restore", "supply keys remove", "supply keys replace"}
	for _, c := range helptest.CommandsOfClass(root(), cli.ClassDisruptive) {
		name := strings.TrimPrefix(c.CommandPath(), "controld ")
		if slices.Contains(actOnHost, name) {
			continue
		}
		if c.Flag("output") != nil {
			if got := (&fakeDaemon{}).run(t, name+" "+arguments[name]+" --dry-run -o json", ""); got.Err != nil || !json.Valid([]byte(got.Stdout)) {
				t.Errorf("%s --dry-run -o json: got %+v, want one JSON value", name, got)
			}
		}
		for _, tc := range []struct {
			flags, typed          string
			wantAsked, wantChange bool
		}{
			{typed: "n\n", wantAsked: true},
			{typed: "y\n", wantAsked: true, wantChange: true},
			{flags: "-y", typed: "n\n", wantChange: true},
			{flags: "--dry-run", typed: "y\n"},
			{flags: "--dry-run --yes"},
			{wantChange: !slices.Contains(refuseInScripts, name)},
		} {
			daemon := &fakeDaemon{}
			got := daemon.run(t, name+" "+arguments[name]+" "+tc.flags, tc.typed)
			if daemon.changed.Load() != tc.wantChange || got.Asked() != tc.wantAsked {
				t.Errorf("%s: got change %t and %+v, want %+v", name, daemon.changed.Load(), got, tc)
			}
			if wantSuccess := tc.flags != ""; !tc.wantChange && (got.Err == nil) != wantSuccess {
				t.Errorf("%s, %+v: got %v, want success %t", name, tc, got.Err, wantSuccess)
			}
		}
	}
}

func writeCertificate(t *testing.T) string {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	path := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestUnavailablePreview_FailsOnlyTheDryRun(t *testing.T) {
	for _, line := range []string{"harden --profile cis", "recovery-key"} {
		daemon := &fakeDaemon{failsPreviews: true}
		if got := daemon.run(t, line+" --dry-run", ""); got.Err == nil || daemon.changed.Load() {
			t.Errorf("%s --dry-run: got %+v, want an error and no change", line, got)
		}
		if got := daemon.run(t, line, "y\n"); !got.Asked() || !strings.Contains(got.Stderr, "no preview") || !daemon.changed.Load() {
			t.Errorf("%s: got %+v, want a warning, a question and the change", line, got)
		}
	}
}

func TestCertificatesRotate_WarnsIfTheGenerationStaysTheSame(t *testing.T) {
	if got := (&fakeDaemon{acceptsChanges: true}).run(t, "certificates rotate", ""); got.Err != nil || !strings.Contains(got.Stderr, "no new keys were created") {
		t.Errorf("got %+v, want success with a warning", got)
	}
}

func TestCertificatesRotate_SucceedsIfOnlyTheListingFails(t *testing.T) {
	if got := (&fakeDaemon{acceptsChanges: true, failsPreviews: true}).run(t, "certificates rotate --yes", ""); got.Err != nil || !strings.Contains(got.Stderr, "rotation was accepted") {
		t.Errorf("got %+v, want success with a warning", got)
	}
}
