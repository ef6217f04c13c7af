package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// modelKeys has values for a key that is applied live, and for two that need a restart. The first is the default.
var modelKeys = map[string][]string{
	"backupKeep":          {"7", "3", "9"},
	"maxRequestsInFlight": {"400", "100", "200"},
	"podEvictionWait":     {"5m0s", "1m0s", "2m0s", failingValue.String(), crashingValue.String()},
}

func modelValues(c peer.Config) map[string]string {
	return map[string]string{
		"backupKeep": fmt.Sprint(c.BackupKeep), "maxRequestsInFlight": fmt.Sprint(c.MaxRequestsInFlight),
		"podEvictionWait": time.Duration(c.PodEvictionWait).String(),
	}
}

func isFatal(value string) bool {
	return value == failingValue.String() || value == crashingValue.String()
}

// Whatever is edited, applied, restarted or replaced, every peer ends up with the last value that was set and serves.
// Only one peer ever starts with a value that keeps it from serving.
func TestProperty_EveryPeerHasTheLastValueThatServes(outer *testing.T) {
	property.Check(outer, 25, func(t *rapid.T) {
		s, want := newSite(t, outer), modelValues(peer.Default())
		for range 3 {
			s.add(nil)
		}
		s.startAll()
		for range rapid.IntRange(1, 12).Draw(t, "steps") {
			h := s.hosts[rapid.IntRange(0, 2).Draw(t, "host")]
			key := rapid.SampledFrom(slices.Sorted(maps.Keys(modelKeys))).Draw(t, "key")
			value := rapid.SampledFrom(modelKeys[key]).Draw(t, "value")
			action := rapid.SampledFrom([]string{"reload", "restart", "apply", "apply while stopped", "remove", "unchanged", "replace"}).Draw(t, "action")
			for _, other := range s.hosts {
				other.starts = nil
			}
			if takesEffect := act(t, h, action, key, value); takesEffect && !isFatal(value) {
				want[key] = value
			}
			s.converge()
			tried := 0
			for _, other := range s.hosts {
				effective, err := siteconfig.Load(other.path())
				must(t, err)
				if got, shown := modelValues(other.config()), modelValues(effective.Config); !maps.Equal(got, want) || !maps.Equal(shown, want) {
					t.Fatalf("%s runs with %v and shows %v, want %v", other.id.Name, got, shown, want)
				}
				if slices.ContainsFunc(other.starts, func(c peer.Config) bool { return isFatal(modelValues(c)["podEvictionWait"]) }) {
					tried++
				}
			}
			if record, _, _ := s.hosts[0].process.stored(); tried > 1 || len(record.Previous) > 0 || tried == 1 && record.Failure == nil {
				t.Fatalf("got %d peers that tried the fatal value and the record %+v, want at most one, with its failure, and no open trial", tried, record)
			}
		}
	})
}

// act reports whether the action sets the key.
func act(t failer, h *host, action, key, value string) bool {
	ctx, isEdit := context.Background(), h.lines[key] != value
	switch action {
	case "reload":
		h.edit(key, value)
		must(t, h.process.Reload(ctx))
		return isEdit
	case "restart":
		h.edit(key, value)
		h.start()
		return isEdit
	case "apply", "apply while stopped":
		if action != "apply" {
			h.process = nil
			defer h.start()
		}
		_, err := h.running()[0].process.change(ctx, h.settingsOf(key+": "+value))
		must(t, err)
		return true
	case "remove":
		delete(h.lines, key)
		h.save()
	case "replace": // The new host gets an old copy of the file.
		h.hosts = slices.DeleteFunc(h.hosts, func(other *host) bool { return other == h })
		h.lines[key] = value
		h.join(h.lines)
		return false
	}
	h.start()
	return false
}

func s3Line(key, secretFile string) string {
	return fmt.Sprintf("{endpoint: 'https://s3.example', bucket: %s, accessKeyFile: %s, secretKeyFile: %[2]s}", key, secretFile)
}

func TestSecretFile_TravelsEncryptedAndFollowsItsChanges(t *testing.T) {
	s := newSite(t, t)
	path := s.secret("key", "first-secret")
	first := s.add(map[string]string{"backupS3": s3Line("b", path)})
	s.startAll()
	second := s.join(nil)
	if got := second.content(second.starts[0].BackupS3.SecretKeyFile); got != "first-secret" {
		t.Errorf("got %q at the first start of a joined peer, want the site's secret", got)
	}
	s.secret("key", "second-secret")
	s.converge()
	must(t, os.Remove(path)) // The site has it now.
	first.start()
	s.converge()
	for _, h := range s.hosts {
		if got := h.content(h.config().BackupS3.SecretKeyFile); got != "second-secret" || len(h.process.hostWarnings()) > 0 {
			t.Errorf("%s has %q and %v, want the changed secret and no warning", h.id.Name, got, h.process.hostWarnings())
		}
	}
	for _, text := range []string{"s3.example", "c2Vjb25kLXNlY3JldA"} { // The second is the secret in base64.
		if keys := secretstoretest.KeysContaining(t, s.secrets, text); len(keys) > 0 {
			t.Errorf("got %q in the keys %v, want it encrypted", text, keys)
		}
	}
}

func TestAdoption_TakesWhatThePeersAgreeOn(t *testing.T) {
	s := newSite(t, t)
	a := s.add(map[string]string{"backupKeep": "3", "maxRequestsInFlight": "100", "backupS3": s3Line("b", s.secret("a", "same"))})
	b := s.add(map[string]string{"backupKeep": "9", "maxRequestsInFlight": "100", "backupS3": s3Line("b", s.secret("b", "same"))})
	c := s.add(nil)
	a.start()
	b.start()
	s.converge()
	if _, err := a.process.change(t.Context(), s.settingsOf("backupKeep: 4")); err == nil || !strings.Contains(err.Error(), "every peer runs this version") {
		t.Errorf("got %v while a peer has not offered, want a refusal", err)
	}
	s.startAll()
	if got := c.config(); got.MaxRequestsInFlight != 100 || got.BackupS3.Bucket != "b" {
		t.Errorf("got %+v on the peer without lines, want the values of the others", got.SiteConfig)
	}
	warnings := c.process.warnings()
	if a.config().BackupKeep != 3 || b.config().BackupKeep != 9 || len(warnings) != 1 || !strings.Contains(warnings[0].Message, "backupKeep is 3 on peer1, and 9 on peer2") {
		t.Errorf("got %d, %d and %v, want each peer's own value and a warning with both", a.config().BackupKeep, b.config().BackupKeep, warnings)
	}
	delete(a.lines, "backupKeep")
	a.save()
	a.start()
	s.converge()
	if a.config().BackupKeep != 9 || c.config().BackupKeep != 9 || len(c.process.warnings()) > 0 {
		t.Errorf("got %d, %d and %v after one line was removed, want the other value everywhere", a.config().BackupKeep, c.config().BackupKeep, c.process.warnings())
	}
}

func TestRestoredHost_SetsOnlyTheLinesThatAreNew(t *testing.T) {
	s := newSite(t, t)
	old := s.add(map[string]string{"backupKeep": "3", "backupDirectory": "{peer: old, path: /mnt/a}", "loadBalancerAddresses": "[192.0.2.1]"})
	s.startAll()
	_, err := old.process.change(t.Context(), s.settingsOf("backupKeep: 9\nmaxRequestsInFlight: 100"))
	must(t, err)
	s.converge()
	s.hosts, s.pool = nil, []string{"192.0.2.2"}
	old.lines["backupDirectory"] = "{peer: new, path: /mnt/a}"
	restored := s.add(old.lines)
	s.startAll()
	if got := restored.config(); got.BackupKeep != 9 || got.BackupDirectory.Peer != "new" || s.pool[0] != "192.0.2.2" {
		t.Errorf("got %+v and the pool %v, want the snapshot's values with the new directory", got.SiteConfig, s.pool)
	}
	if len(restored.starts) != 1 || restored.starts[0].MaxRequestsInFlight != 100 {
		t.Errorf("got the starts %+v, want the API server to start once, with the snapshot's values", restored.starts)
	}
}

func TestEdit_AppliesLocallyWithoutAQuorum(t *testing.T) {
	s := newSite(t, t)
	h := s.add(map[string]string{"snapshotKeep": "5"})
	s.startAll()
	_, err := h.process.change(t.Context(), s.settingsOf("snapshotInterval: 2h"))
	must(t, err)
	h.edit("snapshotKeep", "6")
	m := h.open() // The store never catches up.
	h.edit("snapshotKeep", "8")
	err = m.Reload(t.Context())
	if got := h.config(); m.Config().SnapshotKeep != 6 || got.SnapshotKeep != 8 || got.SnapshotInterval != peer.Duration(2*time.Hour) || err == nil {
		t.Errorf("got %d at the start, then %+v and %v; want the edits with the site's interval, and an error for the reload", m.Config().SnapshotKeep, got.SiteConfig, err)
	}
}

// systemd drops a reload that arrives during the start.
func TestReloadIfEdited_TakesAnEditMadeDuringTheStart(t *testing.T) {
	s := newSite(t, t)
	a, b := s.add(map[string]string{"backupKeep": "3"}), s.add(nil)
	s.startAll()
	must(t, a.process.ReloadIfEdited(t.Context()))
	if a.process.reloaded {
		t.Error("an unchanged file was reloaded")
	}
	a.edit("backupKeep", "5")
	must(t, a.process.ReloadIfEdited(t.Context()))
	s.converge()
	if got := b.config().BackupKeep; got != 5 {
		t.Errorf("got backupKeep %d on the other peer, want 5", got)
	}
}

func TestIgnoredSetting_IsRefusedOnlyWhenItIsNew(t *testing.T) {
	s := newSite(t, t)
	h := s.add(map[string]string{"featureGates": "{Old: true}"})
	s.startAll()
	errIgnored := errors.New("the gate has no effect")
	h.process.deps.CheckIgnored = func(c peer.Config) error {
		if len(c.FeatureGates) > 0 {
			return errIgnored
		}
		return nil
	}
	h.edit("backupKeep", "5")
	must(t, h.process.Reload(t.Context()))

	_, changeErr := h.process.change(t.Context(), siteconfig.Settings{"featureGates": {Value: []byte(`{"New":true}`)}})
	h.edit("featureGates", "{New: true}")
	for _, err := range []error{changeErr, h.process.Reload(t.Context())} {
		if err == nil || err.Error() != errIgnored.Error() {
			t.Errorf("got %v for a new gate, want %v", err, errIgnored)
		}
	}

	h.edit("featureGates", "{}")
	must(t, h.process.Reload(t.Context()))
	s.converge()
	if got := h.config(); got.BackupKeep != 5 || len(got.FeatureGates) > 0 {
		t.Errorf("got backupKeep %d and the gates %v, want 5 and none", got.BackupKeep, got.FeatureGates)
	}
}

func TestChange_RefusedOrDryRunChangesNothing(t *testing.T) {
	s := newSite(t, t)
	h := s.add(nil)
	s.startAll()
	before := s.secrets.Records.Local.Revision()
	for key, value := range map[string]string{"backupKeep": `"many"`, "snapshotKeep": "0", "listenAddress": `"::"`} {
		if _, err := h.process.change(t.Context(), siteconfig.Settings{key: {Value: []byte(value)}}); err == nil || !strings.HasPrefix(err.Error(), key) {
			t.Errorf("%s: got %v, want an error that begins with the key", key, err)
		}
	}
	change, err := h.process.change(hostapi.ServingDryRun(t.Context()), s.settingsOf("snapshotKeep: 2\nmaxRequestsInFlight: 9"))
	if err != nil || len(change.Keys) != 2 || !slices.Equal(change.RestartKeys, []string{"maxRequestsInFlight"}) {
		t.Errorf("got %+v and %v, want two keys, one of which restarts", change, err)
	}
	h.edit("auditPolicy", "/missing.yaml")
	if err := h.process.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "auditPolicy") {
		t.Errorf("got %v, want the reload refused", err)
	}
	s.converge()
	if after := s.secrets.Records.Local.Revision(); after != before {
		t.Errorf("got revision %d, want %d", after, before)
	}
}

func TestFailure_WarnsUntilTheNextChange(t *testing.T) {
	s := newSite(t, t)
	h := s.add(nil)
	s.startAll()
	change, err := h.process.change(t.Context(), s.settingsOf("podEvictionWait: "+failingValue.String()))
	must(t, err)
	s.converge()
	progress, err := h.process.progress(t.Context())
	must(t, err)
	warnings := h.process.warnings()
	if f := progress.Failure; f == nil || f.Generation <= change.Generation || f.Reason != "the API server failed" || len(warnings) != 1 || warnings[0].Code != health.SiteSettingsTakenBack {
		t.Fatalf("got %+v and %v, want the reason and one warning", f, warnings)
	}
	_, err = h.process.change(t.Context(), nil)
	if must(t, err); len(h.process.warnings()) > 0 {
		t.Errorf("got %v after the next change, want no warning", h.process.warnings())
	}
}

func TestRenewedCredential_DoesNotBringBackAnOldLine(t *testing.T) {
	s := newSite(t, t)
	h := s.add(map[string]string{"backupS3": s3Line("old", s.secret("key", "first"))})
	s.startAll()
	_, err := h.process.change(t.Context(), s.settingsOf("backupS3: "+s3Line("new", s.secret("other", "other"))))
	must(t, err)
	s.secret("key", "second")
	s.converge()
	s.secret("key", "third")
	s.startAll()
	if got := h.config().BackupS3; got.Bucket != "new" || h.content(got.SecretKeyFile) != "other" {
		t.Errorf("got %+v, want the bucket and the key that were set last", got)
	}
}

func TestLegacyCluster_KeepsCredentialsOutOfTheStore(t *testing.T) {
	s := newSite(t, t)
	s.legacy = true
	h := s.add(map[string]string{"backupKeep": "3", "backupS3": s3Line("b", s.secret("key", "secret"))})
	s.startAll()
	_, err := h.process.change(t.Context(), s.settingsOf("snapshotS3: "+s3Line("b", s.secret("key", "secret"))))
	if record, _, _ := h.process.stored(); len(record.Settings) != 1 || h.config().BackupS3.Bucket != "b" || len(h.process.hostWarnings()) != 1 || err == nil {
		t.Errorf("got %v, %v and %v; want only backupKeep stored, the peer's own destination, a warning and a refusal", record.Settings, h.process.hostWarnings(), err)
	}
	s.legacy = false
	s.converge()
	if got := s.join(nil).config().BackupS3.Bucket; got != "b" || len(h.process.hostWarnings()) > 0 {
		t.Errorf("got the bucket %q and %v after hardening, want it shared", got, h.process.hostWarnings())
	}
}

func TestLegacyCluster_CanRollBackWithItsOwnCredentials(t *testing.T) {
	s := newSite(t, t)
	s.legacy = true
	h := s.add(map[string]string{"backupS3": s3Line("b", s.secret("key", "secret"))})
	s.startAll()
	reports, err := h.process.reports()
	must(t, err)
	if report, hasReported := reports[h.id.ID]; !hasReported || len(report.NotInFile) > 0 {
		t.Errorf("got %+v, want a report without keys that the file lacks", reports)
	}
}

func TestTrial_CoversAnUndecidedKeyAndAPeerWithAnEdit(t *testing.T) {
	s := newSite(t, t)
	a, b := s.add(map[string]string{"podEvictionWait": "1m"}), s.add(map[string]string{"podEvictionWait": "2m"})
	s.add(nil)
	s.startAll()
	b.edit("maxRequestsInFlight", "100") // It is not reloaded, so the restart picks it up.
	_, err := a.process.change(t.Context(), s.settingsOf("podEvictionWait: "+crashingValue.String()))
	must(t, err)
	s.converge()
	for _, h := range s.hosts {
		if got := h.config().PodEvictionWait; got != peer.Duration(time.Minute) {
			t.Errorf("%s has %v, want a value with which a peer has served", h.id.Name, time.Duration(got))
		}
	}
}

func TestChange_KeepsTheStableAPIs(t *testing.T) {
	s := newSite(t, t)
	h := s.add(nil)
	s.startAll()
	for value, wantRefused := range map[string]bool{
		"{apps/v1: false}": true, "{v1: false}": true, "{autoscaling/v2: false}": true, "{api/ga: false}": true, "{api/all: false}": true,
		"{api/all: false, api/ga: true}": false, "{api/beta: false}": false, "{resource.k8s.io/v1beta1: false}": false, "{apps/v1: true}": false,
	} {
		if _, err := h.process.change(hostapi.ServingDryRun(t.Context()), s.settingsOf("runtimeConfig: "+value)); (err != nil) != wantRefused {
			t.Errorf("%s: got %v, want a refusal: %v", value, err, wantRefused)
		}
	}
}

func TestRestart_NamesThePeerThatItWaitsFor(t *testing.T) {
	s := newSite(t, t)
	h, _, down := s.add(nil), s.add(nil), s.add(nil)
	s.startAll()
	down.process = nil
	_, err := h.process.change(t.Context(), s.settingsOf("maxRequestsInFlight: 100"))
	must(t, err)
	h.step()
	progress, err := h.process.progress(t.Context())
	if must(t, err); !strings.Contains(progress.Peers[0].Waiting, down.id.Name) || len(h.starts) != 1 {
		t.Errorf("got %+v after %d starts, want it to wait for the peer that is down", progress.Peers[0], len(h.starts))
	}
}
