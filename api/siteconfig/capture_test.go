package siteconfig

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// admissionTree writes an admission configuration that names every kind of file, in generated places and notations.
func admissionTree(t *rapid.T, root string, contents []string) (path string) {
	count := 0
	place := func(from string) (absolute, named string) {
		count++
		absolute = filepath.Join(root, rapid.SampledFrom([]string{"", "a", "a/b c", "é: #"}).Draw(t, "dir"), fmt.Sprint("file", count))
		if named = absolute; from != "" && rapid.Bool().Draw(t, "relative") {
			named, _ = filepath.Rel(filepath.Dir(from), absolute)
		}
		return absolute, fmt.Sprintf("%q", named)
	}
	write := func(path, content string) {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	path, _ = place("")
	plugin, pluginName := place(path)
	manifests, manifestsName := place(path)
	kubeconfig, kubeconfigName := place(plugin)
	key, keyName := place(kubeconfig)
	write(path, "plugins:\n- {name: A, path: "+pluginName+"}\n- {name: B, configuration: {staticManifestsDir: "+manifestsName+"}}\n")
	write(plugin, "imagePolicy: {kubeConfigFile: "+kubeconfigName+"}\n")
	write(kubeconfig, "users:\n- user: {client-key: &key "+keyName+", client-certificate: *key}\n")
	write(key, contents[0])
	write(filepath.Join(manifests, "policy.yaml"), contents[1])
	return path
}

var absolutePath = regexp.MustCompile(`"(/[^"]+)"`)

// reachable returns the contents of the files that path leads to, and that name no others.
func reachable(t *rapid.T, path string) (contents []string) {
	if entries, err := os.ReadDir(path); err == nil {
		return reachable(t, filepath.Join(path, entries[0].Name()))
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range absolutePath.FindAllSubmatch(text, -1) {
		contents = append(contents, reachable(t, string(match[1]))...)
	}
	if contents == nil {
		return []string{string(text)}
	}
	return contents
}

// A setting does not depend on where its files were, and another host gets all of them.
func TestProperty_FilesTravelWithTheirSetting(outer *testing.T) {
	property.Check(outer, 30, func(t *rapid.T) {
		const key = "admissionConfig"
		contents := rapid.SliceOfN(rapid.StringMatching(`[a-z\r\n\x00 ]{0,20}`), 2, 2).Draw(t, "contents")
		capture := func(source Source, path string) Setting {
			setting, err := source.Capture(peer.SiteConfig{AdmissionConfig: path}, key)
			if err != nil {
				t.Fatal(err)
			}
			return setting
		}
		origin := outer.TempDir()
		settings := Settings{key: capture(Source{Dir: "/"}, admissionTree(t, origin, contents))}
		if elsewhere := capture(Source{Dir: "/"}, admissionTree(t, outer.TempDir(), contents)); !elsewhere.Equal(settings[key]) {
			t.Fatalf("got %v from other paths, want %v", elsewhere, settings[key])
		}
		if err := os.RemoveAll(origin); err != nil {
			t.Fatal(err)
		}
		installed, err := settings.Install(outer.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		if got := reachable(t, installed.AdmissionConfig); !slices.Equal(got, contents) {
			t.Fatalf("got %q on another host, want %q", got, contents)
		}
		if again := capture(Source{Dir: origin, Stored: settings}, "files/admissionConfig.yaml"); !again.Equal(settings[key]) {
			t.Fatalf("got the files %v from an export without them, want the stored ones", slices.Sorted(maps.Keys(again.Files)))
		}
	})
}

func TestCapture_LeavesThePeersOwnCertificates(t *testing.T) {
	dir := t.TempDir()
	own := filepath.Join(dir, "pki", "client.key")
	if err := os.WriteFile(dir+"/hook", []byte("users: [{user: {client-key: "+own+"}}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := Source{Dir: dir, StateDir: dir}.Capture(peer.SiteConfig{AuditWebhook: "hook"}, "auditWebhook")
	if err != nil || len(got.Files) != 1 || !strings.Contains(string(got.Files["secrets/auditWebhook.kubeconfig"].Content), own) {
		t.Errorf("got %+v and %v, want only the kubeconfig, with the path as it was", got, err)
	}
}

func TestNeedRestart_NotForWhatTheAPIServerReloads(t *testing.T) {
	of := func(content string) Settings {
		path := filepath.Join(t.TempDir(), "authentication.yaml")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return HostFileOf(peer.Config{AuthenticationConfig: path}).Lines().Settings().Only("authenticationConfig")
	}
	for name, c := range map[string]struct {
		before, after Settings
		want          bool
	}{
		"first file":     {nil, of("jwt: []"), true},
		"other issuers":  {of("jwt: []"), of("jwt: [{}]"), false},
		"anonymous rule": {of("jwt: []"), of("jwt: []\nanonymous: {enabled: false}"), true},
	} {
		if got := len(c.before.NeedRestart(c.after)) > 0; got != c.want || (c.before.RestartDigest() != c.after.RestartDigest()) != c.want {
			t.Errorf("%s: got a restart %v, want %v, and digests that agree", name, got, c.want)
		}
	}
}

func TestInstall_FindsProgramsAndAnExtendersKey(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"hook": "users: [{user: {exec: {command: ./login}}}, {user: {exec: {command: login}}}]", "key": "the key",
		"scheduler": "extenders: [{tlsConfig: {keyFile: " + dir + "/key}}]",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	config := peer.Default()
	config.AuditWebhook, config.SchedulerConfig = dir+"/hook", dir+"/scheduler"
	installed, err := HostFileOf(config).Lines().Settings().Install(t.TempDir())
	hook, _ := os.ReadFile(installed.AuditWebhook)
	key, _ := os.ReadFile(filepath.Dir(installed.SchedulerConfig) + "/../secrets/schedulerConfig.1")
	if err != nil || !strings.Contains(string(hook), "command: "+dir+"/login") || !strings.Contains(string(hook), "command: login") || string(key) != "the key" {
		t.Errorf("got %q, %q and %v; want the host's own programs and a copy of the key", hook, key, err)
	}
}
