package coordinator

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
)

// siteWithHost has no volumes, and the host n2.
type siteWithHost struct {
	source
	node corev1.Node
}

func (*siteWithHost) inventory(context.Context) (inventory, error) { return inventory{}, nil }

func (s *siteWithHost) nodesAndPods() (inventory, error) {
	return inventory{nodes: map[string]*corev1.Node{"n2": &s.node}}, nil
}

func (s *siteWithHost) stageHosts(_ context.Context, dir string) (map[string]string, error) {
	if isDown(&s.node) {
		return map[string]string{"n2": "the node is down"}, nil
	}
	dir = filepath.Join(dir, sitebackup.SiteHostsPath, "n2")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return nil, os.WriteFile(filepath.Join(dir, "noded.yaml"), []byte("settings"), 0o600)
}

func TestBackup_IsCompleteOnlyWithEveryHostsConfiguration(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	site := &siteWithHost{source: f}
	f.program, f.source, f.config.BackupKeep = restictest.Program(t), site, 3
	f.await(f.create(ctx, false))

	site.node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}
	site.node.Spec.Taints = []corev1.Taint{{Key: machine.PoweredOffTaint}}
	f.await(f.create(ctx, false))
	set := f.wantContents("complete complete site-1:2")[0]
	var content strings.Builder
	must(t, f.Restic("site-1").Dump(ctx, set.Site.Snapshot, "hosts/n2/noded.yaml", &content))
	wantEqual(t, "the file of a host that is switched off", content.String(), "settings")

	site.node.Spec.Taints = nil
	wantText(t, f.await(f.create(ctx, false)).Backup.Problems, hostsProblem+"n2")
	f.wantContents("partial complete complete site-1:3")
	wantText(t, f.reporter().warnings(), hostsProblem+"n2")
}

func TestNamedFiles_AreTheOriginalsAndNotThePeersCopies(t *testing.T) {
	const original, keys = "/srv/webhook.kubeconfig", "/srv/encryption.yaml"
	config := peer.Default()
	config.EncryptionConfig, config.AuditWebhook = keys, filepath.Join(siteconfig.InstallDir(config.StateDir), "auditWebhook")
	s := Site{Peer: &feature.Peer{Config: config}, ConfigPath: filepath.Join(t.TempDir(), "controld.yaml")}
	for text, want := range map[string][]string{
		"auditWebhook: " + original: {s.ConfigPath, keys, original},
		"invalid: [":                {s.ConfigPath, keys},
	} {
		must(t, os.WriteFile(s.ConfigPath, []byte(text), 0o600))
		if got := s.namedFiles(); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}
