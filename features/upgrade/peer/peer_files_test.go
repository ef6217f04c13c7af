package peer

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// fileTree has contents by path.
type fileTree map[string]string

func (f fileTree) fetched() (files fetchedFiles) {
	for path, content := range f {
		files = append(files, sitebackup.ConfigFile{Path: path, Content: []byte(content)})
	}
	return files
}

func compareFetched(t rapid.TB, files map[string]fetchedFiles) []siteconfig.Disagreement {
	byPeer := map[string]peerSettings{}
	for name := range files {
		settings, err := readPeerSettings(files[name])
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		byPeer[name] = settings
	}
	return comparePeerSettings(byPeer)
}

func keysOf(disagreements []siteconfig.Disagreement) (keys []string) {
	for _, d := range disagreements {
		keys = append(keys, d.Key)
	}
	return keys
}

func TestComparePeerSettings_Examples(t *testing.T) {
	const (
		config    = peer.DefaultConfigPath
		admission = "admissionConfig: /a.yaml"
		manifests = "plugins: [{configuration: {staticManifestsDir: /m}}]"
	)
	for name, c := range map[string]struct {
		a, b fileTree
		want []string
	}{
		"keys of the host":    {a: fileTree{config: "logLevel: debug"}, b: fileTree{config: "logLevel: warn"}},
		"another spelling":    {a: fileTree{config: "backupInterval: 1h"}, b: fileTree{config: "BackupInterval: 60m"}},
		"a written default":   {a: fileTree{config: "backupKeep: 7"}, b: fileTree{config: "backupKeep: 3"}, want: []string{"backupKeep"}},
		"an unsent directory": {a: fileTree{config: admission, "/a.yaml": manifests, "/m/x.yaml": "x"}, b: fileTree{config: admission, "/a.yaml": manifests}},
		"another manifest": {
			a:    fileTree{config: admission, "/a.yaml": manifests, "/m/x.yaml": "x"},
			b:    fileTree{config: admission, "/a.yaml": manifests, "/m/x.yaml": "y"},
			want: []string{"admissionConfig"},
		},
		"two kinds of destination": {
			a:    fileTree{config: "backupDirectory: {peer: a, path: /b}"},
			b:    fileTree{config: "backupS3: {endpoint: 'https://s3.test', bucket: b, accessKeyFile: /k, secretKeyFile: /s}"},
			want: []string{"backupDirectory", "backupS3"},
		},
	} {
		if got := compareFetched(t, map[string]fetchedFiles{"a": c.a.fetched(), "b": c.b.fetched()}); !slices.Equal(keysOf(got), c.want) {
			t.Errorf("%s: got %v, want the keys %v", name, got, c.want)
		}
	}
}

func TestReadPeerSettings_DoesNotQuoteAnInvalidFile(t *testing.T) {
	if _, err := readPeerSettings(fileTree{peer.DefaultConfigPath: "hunter2: 1"}.fetched()); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v, want an error without the file's text", err)
	}
}

// The comparison reports a key exactly if two peers are known to differ on it, wherever they keep the files. It names
// peers with different values, and no secret.
func TestProperty_ComparisonReportsOnlyCertainDifferences(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		files := map[string]fetchedFiles{}
		seen := map[[2]string]map[int]bool{} // the variants of each key's value and of its file
		draw := func(key, part string, known bool) int {
			variant, id := rapid.IntRange(1, 2).Draw(t, key+" "+part), [2]string{key, part}
			if seen[id] == nil {
				seen[id] = map[int]bool{}
			}
			if known {
				seen[id][variant] = true
			}
			return variant
		}
		for i := range rapid.IntRange(1, 4).Draw(t, "peers") {
			name, text := fmt.Sprint("peer", i), ""
			addFile := func(key, format string) string {
				file := sitebackup.ConfigFile{Path: "/etc/controld/" + name + "/" + key}
				fate := rapid.SampledFrom([]string{"sent", "sent", "omitted", "left out"}).Draw(t, "fate")
				if variant := draw(key, "file", fate == "sent"); fate == "sent" {
					file.Content = fmt.Appendf(nil, format, variant)
				} else {
					file.Omitted = "the daemon may not read it"
				}
				if fate != "left out" {
					files[name] = append(files[name], file)
				}
				return file.Path
			}
			if rapid.Bool().Draw(t, "has backupKeep") {
				text += fmt.Sprintf("backupKeep: %d\n", draw("backupKeep", "value", true))
			}
			if rapid.Bool().Draw(t, "has auditPolicy") {
				text += "auditPolicy: " + addFile("auditPolicy", "rules: %d") + "\n"
			}
			if rapid.Bool().Draw(t, "has snapshotS3") {
				text += fmt.Sprintf("snapshotS3: {endpoint: 'https://s3.test', bucket: b%d, accessKeyFile: %[2]s, secretKeyFile: %[2]s}\n",
					draw("snapshotS3", "value", true), addFile("snapshotS3", "hunter%d"))
			}
			files[name] = append(files[name], sitebackup.ConfigFile{Path: peer.DefaultConfigPath, Content: []byte(text)})
		}
		want := map[string]bool{}
		for id, variants := range seen {
			if len(variants) > 1 {
				want[id[0]] = true
			}
		}
		got := compareFetched(t, files)
		if want := slices.Sorted(maps.Keys(want)); !slices.Equal(keysOf(got), want) {
			t.Fatalf("got %v, want the keys %v", got, want)
		}
		for _, d := range got {
			if values := slices.Compact(slices.Sorted(maps.Values(d.Values))); len(values) < 2 || strings.Contains(d.String(), "hunter") {
				t.Fatalf("got %q, want two different values and no secret", d)
			}
		}
	})
}

func TestReadPeerFile_ReturnsTheWrittenKeys(t *testing.T) {
	for _, c := range []struct {
		text     string
		wantKeys []string
		wantKeep int
	}{
		{text: "#backupKeepDaily: 7\n", wantKeep: 7},
		{text: "backupKeep: 30\nbackupKeepDaily:\n", wantKeys: []string{"backupKeep", "backupKeepDaily"}, wantKeep: 30},
		{text: "backupKeepWeekly: -1\n", wantKeys: []string{"backupKeepWeekly"}, wantKeep: 7},
	} {
		got, err := readPeerFile(fileTree{peer.DefaultConfigPath: c.text}.fetched())
		if err != nil || !slices.Equal(got.Keys, c.wantKeys) || got.BackupKeep != c.wantKeep {
			t.Errorf("%q: got %+v and %v, want the keys %v and backupKeep %d", c.text, got, err, c.wantKeys, c.wantKeep)
		}
	}
}
