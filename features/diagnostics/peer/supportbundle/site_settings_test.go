package supportbundle

import (
	"encoding/json"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
)

func settingsWithSecret(secret string) siteconfig.Settings {
	return siteconfig.Settings{"backupS3": {
		Value: json.RawMessage(`{"endpoint":"https://s3.example.com","secretKeyFile":"secrets/backupS3.secretKeyFile"}`),
		Files: map[string]siteconfig.File{"secrets/backupS3.secretKeyFile": {Content: []byte(secret + "\n")}},
	}}
}

func TestNewRedactor_SiteSettingsInTheStore(t *testing.T) {
	const server = "https://audit.example.com/events"
	record := siteconfig.Record{
		Settings: settingsWithSecret("planted-current"), Previous: settingsWithSecret("planted-previous"),
		Peers: map[string]siteconfig.PeerRecord{"1": {Undecided: settingsWithSecret("planted-undecided")}},
	}
	record.Settings["auditWebhook"] = siteconfig.Setting{Value: json.RawMessage(`"secrets/auditWebhook.kubeconfig"`), Files: map[string]siteconfig.File{
		"secrets/auditWebhook.kubeconfig": {Content: []byte("clusters:\n- cluster:\n    server: " + server + "\nusers:\n- user:\n    token: planted-token-4711\n")},
	}}
	c := newFakeCluster(t)
	for key, value := range map[string]any{
		siteconfig.RecordKey: record, siteconfig.OffersPrefix + "2": siteconfig.Offer{Settings: settingsWithSecret("planted-offer")},
	} {
		encoded, err := json.Marshal(value)
		c.must(err)
		c.must(c.store.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: encoded}}).Err)
	}
	c.expectRedaction([]string{"planted-current", "planted-previous", "planted-undecided", "planted-offer", "planted-token-4711"}, server, "https://s3.example.com")
}

func TestNewRedactor_SiteSettingsOnDisk(t *testing.T) {
	c, dir := newFakeCluster(t), t.TempDir()
	c.must(siteconfig.WriteState(dir, siteconfig.State{Record: &siteconfig.Record{Settings: settingsWithSecret("planted-record")}}))
	_, err := settingsWithSecret("planted-replaced").Install(siteconfig.InstallDir(dir))
	c.must(err)
	redactor, err := NewRedactor(t.Context(), c.objects(), peer.Config{StateDir: dir})
	c.must(err)
	if got := redactor.Text("planted-record and planted-replaced"); strings.Contains(got, "planted") {
		t.Errorf("got %q, want neither secret", got)
	}
}
