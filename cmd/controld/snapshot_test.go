package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestSnapshotCommands_EncryptAndAuthenticate(t *testing.T) {
	p := startImportPeer(t)
	defer func(a *peer.Admin, kubeconfig string) { admin, adminKubeconfigPath = a, kubeconfig }(admin, adminKubeconfigPath)
	admin, adminKubeconfigPath = p.admin, p.kubeconfig
	t.Chdir(t.TempDir())
	for config, dir := range map[string]string{"peer": p.stateDir, "new-host": t.TempDir()} {
		requireNoError(t, os.WriteFile(config, fmt.Appendf(nil, "stateDir: %s\nsnapshotDirectory: %s", dir, filepath.Join(dir, "snapshots")), 0o600))
	}
	run := func(host, line string, wantCode int, want string) {
		t.Helper()
		result := helptest.Run(t, root(), "--config="+host+" "+line, "")
		if got := fmt.Sprint(result.Stdout, result.Stderr, result.Err); exitCodeOf(result.Err) != wantCode || !strings.Contains(got, want) {
			t.Fatalf("%s on the %s: got the exit code %d and %s, want %d and %q", line, host, exitCodeOf(result.Err), got, wantCode, want)
		}
	}
	const value = "only-the-cluster-reads-this"
	configMaps := p.client.Resource(schema.GroupVersionResource{Version: "v1", Resource: "configmaps"}).Namespace("default")
	poll.UntilNoError(t, importPeerTimeout, "the peer serves", func() error {
		if status, err := admin.Status(t.Context()); err != nil || !status.Ready {
			return errors.Join(errors.New("it is not ready"), err)
		}
		_, err := configMaps.Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "v1", "kind": "ConfigMap", "metadata": map[string]any{"name": "settings"}, "data": map[string]any{"k": value},
		}}, metav1.CreateOptions{})
		return err
	})

	run("peer", "snapshot save keyless.db", 0, "the cluster has no recovery key")
	run("peer", "recovery-key --yes --recovery-key-file key", 0, "")
	run("peer", "snapshot save saved.db", 0, "saved.db: revision")
	run("peer", "snapshot export saved.db plain.db", 0, "not encrypted")
	run("peer", "snapshot export saved.db plain.db", 1, "exists already")
	for name, wantPlain := range map[string]bool{"saved.db": false, "plain.db": true} {
		content, err := os.ReadFile(name)
		requireNoError(t, err)
		_, _, err = etcddb.Read(name, etcddb.Options{})
		if bytes.Contains(content, []byte(value)) != wantPlain || (err == nil) != wantPlain {
			t.Errorf("%s: got %v when read as an etcd file, want plain text: %t", name, err, wantPlain)
		}
	}

	run("peer", "snapshot verify saved.db", 0, "configmaps")
	run("new-host", "snapshot verify saved.db", cli.ExitDegraded, "add --recovery-key")
	run("new-host", "snapshot verify saved.db --recovery-key key", 0, "configmaps")
	run("peer", "snapshot verify keyless.db --recovery-key key", cli.ExitDegraded, "not the recovery key")
	run("new-host", "snapshot inspect saved.db --recovery-key key", 0, "revision")
	run("peer", "snapshot inspect plain.db", 0, "warning: plain.db is not authenticated")
	run("peer", "snapshot diff plain.db", 0, "warning: plain.db is not authenticated")
	commands := []string{"verify plain.db", "export plain.db copy.db", "restore plain.db --yes -n default"}
	if os.Geteuid() == 0 { // Other users are refused earlier.
		commands = append(commands, "restore plain.db --dry-run")
	}
	for _, command := range commands {
		run("peer", "snapshot "+command, 1, "add --allow-unauthenticated")
	}
	for _, source := range []string{"saved.db", "plain.db --allow-unauthenticated"} {
		requireNoError(t, configMaps.Delete(t.Context(), "settings", metav1.DeleteOptions{}))
		run("peer", "snapshot restore --yes -n default --include cm/settings "+source, 0, "")
		_, err := configMaps.Get(t.Context(), "settings", metav1.GetOptions{})
		requireNoError(t, err)
	}
}

func TestAuthenticateBackups_PublicKeyIsNotEnough(t *testing.T) {
	secret, _, err := seal.NewRecoveryKey()
	requireNoError(t, err)
	recipient, err := seal.ParseRecoveryRecipient(secret)
	requireNoError(t, err)
	key, err := age.ParseX25519Identity(secret)
	requireNoError(t, err)
	ca, err := pki.FirstGeneration(time.Now())
	requireNoError(t, err)
	for name, c := range map[string]struct {
		recipient seal.RecoveryRecipient
		want      error
	}{
		"sealed by the cluster":           {recipient, nil},
		"sealed for the public key alone": {seal.RecoveryRecipient{Public: recipient.Public}, snapshot.ErrUnauthenticated},
	} {
		document, store := seal.Contents{Authorities: []pki.Generation{ca}}, destinationtest.Directory(t)
		document.SetRecovery(c.recipient)
		to, err := document.Recipients()
		requireNoError(t, err)
		sealed, err := catalog.SealPassword(catalog.NewPassword(), to...)
		requireNoError(t, err)
		requireNoError(t, catalog.WriteMarker(t.Context(), store, sitebackup.Marker{ID: "id", Cluster: "00000000000000a1", SealedPassword: sealed}))
		if _, err := authenticateBackups(t.Context(), store, secret, key); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
