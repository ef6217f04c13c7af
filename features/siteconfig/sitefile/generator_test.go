package sitefile

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// secret is in every generated credential.
const secret = "hunter2"

// awkwardText has what YAML reads as another type, or as syntax.
var awkwardText = rapid.OneOf(
	rapid.SampledFrom([]string{"no", "on", "y", "~", "null", "1.2", "0x1f", "010", "1_000", "1e3", "02:00", "2027-01-08", "a: b", "a #b", " a ", "a:", "<<", "- a", "*a", "a\nb", "\u00a0", "\u0085", "\ufeff"}),
	rapid.StringN(1, 12, -1),
)

// generatedSite is a valid site.
type generatedSite struct {
	settings siteconfig.Settings
	sections sections.Sections
}

func (s generatedSite) export(t rapid.TB) Exported {
	exported, err := render(siteconfig.Site{Settings: s.settings}, s.sections)
	if err != nil {
		t.Fatal(err)
	}
	return exported
}

func writeFiles(t rapid.TB, dir string, files map[string]string) {
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// sites returns a generator whose settings name files of an operator's own, which name others in turn.
func sites(t *testing.T) *rapid.Generator[generatedSite] {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"policy": "kind: Policy\r\n", "access": "id-" + secret, "key": secret + "\n", "ca": "a certificate", "hook/token": secret,
		"hook/kubeconfig": "users:\n- user: {tokenFile: token, password: " + secret + "}\n", "manifests/a.yaml": "kind: A\n",
		"admission": "plugins:\n- configuration: {kubeConfigFile: hook/kubeconfig, staticManifestsDir: manifests}\n",
	})
	return rapid.Custom(func(t *rapid.T) generatedSite {
		file := File{SiteConfig: drawValues(t), Nodes: drawNodes(t)}
		settings, err := file.capture(settingKeys(), siteconfig.Source{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}
		return generatedSite{settings: siteconfig.Settings{}.With(settings), sections: drawSections(t)}
	})
}

// maybe leaves a value as it is in half of the cases.
func maybe[T any](t *rapid.T, target *T, value T) {
	if rapid.Bool().Draw(t, "set") {
		*target = value
	}
}

func drawValues(t *rapid.T) peer.SiteConfig {
	c := peer.Default().SiteConfig
	maybe(t, &c.AuditPolicy, "policy")
	maybe(t, &c.AuditWebhook, "hook/kubeconfig")
	maybe(t, &c.AdmissionConfig, "admission")
	maybe(t, &c.FeatureGates, rapid.MapOfN(awkwardText, rapid.Bool(), 0, 2).Draw(t, "gates"))
	maybe(t, &c.EnableAdmissionPlugins, rapid.SliceOfN(awkwardText, 0, 2).Draw(t, "plugins"))
	maybe(t, &c.Workers, map[string]int{"deployment": rapid.IntRange(1, 1000).Draw(t, "workers")})
	maybe(t, &c.ControllerQPS, rapid.Float32Range(0, 100000).Draw(t, "qps"))
	maybe(t, &c.PodEvictionWait, peer.Duration(rapid.Int64Range(0, int64(24*time.Hour)).Draw(t, "wait")))
	maybe(t, &c.SnapshotInterval, 0)
	maybe(t, &c.BackupKeep, rapid.IntRange(1, 1000).Draw(t, "keep"))
	maybe(t, &c.BackupKeepMonthly, 0)
	maybe(t, &c.BackupTime, fmt.Sprintf("%02d:30", rapid.IntRange(0, 23).Draw(t, "hour")))
	maybe(t, &c.LDAP, peer.LDAPConfig{
		URLs: []string{"ldaps://ldap.example.com"}, CAFile: "ca", BindDN: awkwardText.Draw(t, "bindDN"), BindPasswordFile: "key",
		UserBase: "dc=example", GroupBase: "dc=example", GroupFilter: "(member:1.2.840.113556.1.4.1941:={dn})", Lifetime: peer.Duration(time.Hour),
	})
	maybe(t, &c.NotifyMail, peer.MailConfig{Server: "mail.example.com", From: "a@example.com", To: []string{"b@example.com"}, Username: "a", PasswordFile: "key"})
	maybe(t, &c.NotifyWebhook, peer.WebhookConfig{URLFile: "key", CAFile: "ca"})
	maybe(t, &c.NotifySyslog, peer.SyslogConfig{Server: "tls://logs.example.com", CAFile: "ca"})
	bucket := snapshotapi.S3Config{Endpoint: "https://s3.example.com", Bucket: awkwardText.Draw(t, "bucket"), AccessKeyFile: "access", SecretKeyFile: "key"}
	maybe(t, &bucket.CAFile, "ca")
	maybe(t, &c.SnapshotS3, bucket)
	if maybe(t, &c.BackupS3, bucket); !c.BackupS3.Set() {
		maybe(t, &c.BackupDirectory, peer.BackupDirectory{Peer: awkwardText.Draw(t, "peer"), Path: "/mnt/backup"})
	}
	return c
}

func drawNodes(t *rapid.T) (nodes nodesettings.Site) {
	maybe(t, &nodes.Settings.MaxPods, new(rapid.IntRange(10, 200).Draw(t, "pods")))
	maybe(t, &nodes.Settings.SeccompDefault, new(false))
	maybe(t, &nodes.Settings.SystemReserved, map[string]config.Value{"cpu": "1", "memory": "1Gi"})
	maybe(t, &nodes.Settings.AllowedUnsafeSysctls, []string{})
	maybe(t, &nodes.Overrides, []nodesettings.Override{{Labels: map[string]string{"example.com/gpu": "true"}, Settings: nodesettings.Settings{LogLevel: new("debug")}}})
	return nodes
}

func drawSections(t *rapid.T) (s sections.Sections) {
	maybe(t, &s.Network, &sections.Network{VirtualIP: sections.None, PodCIDRs: []string{"10.244.0.0/16", "fd00:1::/56"}, NodePortRange: "30000-32767", APINames: []string{}})
	maybe(t, &s.Security, &sections.Security{Profile: "cis", TLSMinVersion: rapid.SampledFrom([]string{"1.2", "1.3"}).Draw(t, "tls")})
	maybe(t, &s.AddressPools, map[string]sections.AddressPool{"default": {Addresses: []string{"192.0.2.100-192.0.2.120"}, AutoAssign: new(false)}})
	maybe(t, &s.DNS, &sections.DNS{Upstreams: []string{}, Hosts: map[string][]string{"nas.example.com": {"192.0.2.7", "2001:db8::7"}}})
	maybe(t, &s.Fencing, &sections.Fencing{Enabled: new(rapid.Bool().Draw(t, "fencing")), MaxFenced: rapid.SampledFrom([]string{"1", "49%"}).Draw(t, "fenced")})
	maybe(t, &s.Storage, &sections.Storage{Ceph: &sections.Ceph{Monitors: []string{"a", "b", "no"}, Disks: map[string][]sections.Disk{"no": {{Device: "/dev/sdb"}}}}})
	return s
}

func mustJSON[T any](t rapid.TB, value T) string {
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
