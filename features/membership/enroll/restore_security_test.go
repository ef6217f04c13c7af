package enroll

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

var profilesByStrictness = []security.Profile{security.Legacy, security.Standard, security.CIS}

func drawSecuritySettings(t *rapid.T, label string) security.Settings {
	settings := security.Settings{Profile: rapid.SampledFrom(profilesByStrictness).Draw(t, label+" profile")}
	if settings.Hardened() {
		settings.TLSMinVersion = rapid.SampledFrom([]string{"", "1.2", "1.3"}).Draw(t, label+" TLS")
		settings.PodEncryption = rapid.SampledFrom([]string{"", security.WireGuard}).Draw(t, label+" pod encryption")
	}
	return settings
}

func jsonText[T any](t *testing.T, value T) string {
	text, err := json.Marshal(value)
	must(t, err)
	return string(text)
}

func TestProperty_Restore_WeakensNoSecuritySettingWithoutTheFlag(t *testing.T) {
	const secretKey, secret = "/registry/secrets/shop/a", `{"apiVersion":"v1","kind":"Secret"}`
	_, hardened := hardenedDocuments(t)
	// state returns a cluster's sealed document and store.
	state := func(settings security.Settings, revision int64) (seal.Contents, *store.Store) {
		document, values := hardened, map[string]string{secretKey: secret, siteconfig.RecordKey: jsonText(t, siteconfig.Record{Generation: revision})}
		if !settings.Hardened() {
			document.SecretKeys = nil
			return document, stateWithDocument(t, document, revision, values)
		}
		for key, plain := range values {
			stored, err := document.SecretKeys[0].Encrypt(key, []byte(plain))
			must(t, err)
			values[key] = string(stored)
		}
		values[security.Key] = jsonText(t, security.NewRecord(settings))
		return document, stateWithDocument(t, document, revision, values)
	}
	property.Check(t, 60, func(rt *rapid.T) {
		old, current := drawSecuritySettings(rt, "snapshot"), drawSecuritySettings(rt, "current")
		_, s := state(old, 100)
		document, replaced := state(current, 200)
		o := peerWithDocument(t, document)
		o.RollBackSecurity = rapid.Bool().Draw(rt, "flag")
		if rapid.Bool().Draw(rt, "the store is lost") {
			replaced = nil
			must(t, security.Sync(o.Config.StateDir, current), siteconfig.WriteState(o.Config.StateDir, siteconfig.State{Record: &siteconfig.Record{Generation: 200}}))
		}
		out, err := restoreInMemory(t, o, s, replaced)
		var got security.Settings
		_, getErr := records.Store{Local: s}.Get(security.Key, &got)
		restored, openErr := seal.OpenAsPeer(o.pkiDir(), storedValue(t, s, seal.Key))
		must(t, err, getErr, openErr)

		for _, want := range []security.Settings{old, current} {
			isWeaker := slices.Index(profilesByStrictness, got.Profile) < slices.Index(profilesByStrictness, want.Profile) ||
				got.MinTLS() < want.MinTLS() || got.PodEncryption < want.PodEncryption
			if o.RollBackSecurity && got != old || !o.RollBackSecurity && isWeaker {
				rt.Fatalf("got %s, from %s in the snapshot and %s before the restore", got, old, current)
			}
		}
		if strings.Contains(out, "The stricter security settings stay") != (got != old) {
			rt.Fatalf("got %s from the snapshot's %s, with the output %q", got, old, out)
		}
		read := func(key string) string {
			stored := storedValue(t, s, key)
			if !got.Hardened() {
				return string(stored)
			}
			plain, err := restored.SecretKeys.Decrypt(key, stored)
			if err != nil {
				rt.Fatalf("%s: got %v, want a value that the hardened cluster has encrypted", key, err)
			}
			return string(plain)
		}
		if got := read(secretKey); got != secret {
			rt.Fatalf("got the Secret %q, want %q", got, secret)
		}
		if site := read(siteconfig.RecordKey); !o.RollBackSecurity && !strings.Contains(site, `"generation":200`) {
			rt.Fatalf("got the site's settings %s, want the current ones", site)
		}
	})
}

func TestRestore_WithholdsARevokedBindingWithoutTheFlag(t *testing.T) {
	const key = "/registry/clusterrolebindings/ann"
	old, current := hardenedDocuments(t)
	for _, rollBack := range []bool{false, true} {
		values := map[string]string{"/registry/namespaces/kube-system": `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"kube-system","uid":"u"}}`}
		replaced := stateWithDocument(t, current, 200, values)
		values[key] = `{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRoleBinding","metadata":{"name":"ann"},
			"roleRef":{"kind":"ClusterRole","name":"edit"},"subjects":[{"kind":"User","name":"ann"}]}`
		s, o := stateWithDocument(t, old, 100, values), peerWithDocument(t, current)
		o.RollBackSecurity = rollBack
		out, err := restoreInMemory(t, o, s, replaced)
		must(t, err)
		named := strings.Contains(out, "--roll-back-security:\n  ClusterRoleBinding ann, to ClusterRole edit: user ann")
		if returned := storedValue(t, s, key) != nil; returned != rollBack || named == rollBack {
			t.Errorf("with the flag %t: got the binding back: %t, and the output %q", rollBack, returned, out)
		}
	}
}

func TestRestore_KeepsTheExemptionsThatCameWithTheCISProfile(t *testing.T) {
	const key = "/registry/namespaces/kube-system"
	old, current := hardenedDocuments(t)
	values := func(profile security.Profile, labels string) map[string]string {
		return map[string]string{
			security.Key: jsonText(t, security.NewRecord(security.Settings{Profile: profile})),
			key:          `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"kube-system","uid":"u","labels":{` + labels + `}}}`,
		}
	}
	for profile, want := range map[security.Profile]bool{security.Standard: true, security.CIS: false} {
		s := stateWithDocument(t, old, 100, values(profile, ""))
		replaced := stateWithDocument(t, current, 200, values(security.CIS, `"pod-security.kubernetes.io/enforce":"privileged"`))
		out, err := restoreInMemory(t, peerWithDocument(t, current), s, replaced)
		must(t, err)
		if strings.Contains(string(storedValue(t, s, key)), "privileged") != want {
			t.Errorf("a snapshot with the %s profile: got the output %q, want the label kept: %t", profile, out, want)
		}
	}
}

func TestWarnOfMixedReleases_NamesThePeers(t *testing.T) {
	for version, want := range map[string]bool{"v2": false, "": false, "v1": true} {
		var out strings.Builder
		warnOfMixedReleases([]raftfsm.Member{{Name: "a", Version: "v2"}, {Name: "b", Version: version}}, func(format string, a ...any) { fmt.Fprintf(&out, format, a...) })
		if strings.Contains(out.String(), "b: "+version) != want {
			t.Errorf("%q: got %q, want a warning: %t", version, &out, want)
		}
	}
}
