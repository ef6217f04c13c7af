package daemon

import (
	"reflect"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
)

// A restore drill runs with a copy of the production configuration, but must not contact the machines named in it.
func TestDrill_ContactsNoOtherHost(t *testing.T) {
	c := peer.Default()
	c.SnapshotS3 = snapshotapi.S3Config{Endpoint: "https://s3.example.com", Bucket: "b"}
	c.SnapshotSSH = snapshotapi.SSHConfig{Address: "backup.example.com:22"}
	c.AuditWebhook = "/etc/controld/audit.kubeconfig"
	c.EnableAdmissionPlugins = []string{"AlwaysPullImages", "ValidatingAdmissionWebhook"}
	d := restoreDrillConfig(c)
	if len(snapshot.Destinations(&d)) != 0 || d.AuditWebhook != "" {
		t.Errorf("got %+v, want no snapshot destinations and no audit webhook", d)
	}
	if !reflect.DeepEqual(d.EnableAdmissionPlugins, []string{"AlwaysPullImages"}) || !reflect.DeepEqual(d.DisableAdmissionPlugins, []string{"MutatingAdmissionWebhook", "ValidatingAdmissionWebhook"}) {
		t.Errorf("got enabled plugins %v and disabled plugins %v, want only the webhooks disabled", d.EnableAdmissionPlugins, d.DisableAdmissionPlugins)
	}
	if len(c.EnableAdmissionPlugins) != 2 {
		t.Error("the given configuration was changed")
	}
	if err := apiOptions(d).Validate(); err != nil {
		t.Error(err)
	}
}
