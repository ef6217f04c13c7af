// Package testrelease gives tests the files and the store that each release left on a host that was a peer and a node.
// test/suites/upgrade/stored/hosts/capture records them. Their keys belong to a test cluster that no longer exists.
package testrelease

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/store"
)

// Host is a private copy of a host's files. Its methods fail the test if they find nothing.
type Host struct {
	t *testing.T
	// Root stands for the host's root directory. PeerDir and NodeDir are the daemons' state directories in it.
	Root, PeerDir, NodeDir string
	// OutsideDir has what the release stored elsewhere: a backup destination with its recovery key, and the keys in Ceph.
	OutsideDir string
}

// releasesBefore020 have no backups, Ceph or DNS settings.
var releasesBefore020 = []string{"29571a3"}

// Each runs a subtest for each recorded release.
func Each(t *testing.T, test func(*testing.T, Host)) {
	t.Helper()
	eachExcept(t, nil, test)
}

// EachSince020 runs a subtest for each recorded release from 0.2.0 on.
func EachSince020(t *testing.T, test func(*testing.T, Host)) {
	t.Helper()
	eachExcept(t, releasesBefore020, test)
}

func eachExcept(t *testing.T, omitted []string, test func(*testing.T, Host)) {
	t.Helper()
	prerequisite.Programs(t, "tar", "gzip")
	dir, err := os.Getwd()
	var archives []string
	for ; err == nil && len(archives) == 0 && dir != "/"; dir = filepath.Dir(dir) {
		archives, err = filepath.Glob(filepath.Join(dir, "test/suites/upgrade/stored/hosts/testdata/*.tar.gz"))
	}
	release := func(archive string) string { return strings.TrimSuffix(filepath.Base(archive), ".tar.gz") }
	archives = slices.DeleteFunc(archives, func(archive string) bool { return slices.Contains(omitted, release(archive)) })
	if len(archives) == 0 {
		t.Fatalf("found no recorded release: %v", err)
	}
	for _, archive := range archives {
		t.Run(release(archive), func(t *testing.T) {
			root := t.TempDir()
			if out, err := exec.Command("tar", "-xzf", archive, "--no-same-owner", "-C", root).CombinedOutput(); err != nil {
				t.Fatalf("extract %s: %v: %s", archive, err, out)
			}
			test(t, Host{t, root, root + "/var/lib/controld", root + "/var/lib/noded", root + "/captured"})
		})
	}
}

// Must fails the test if err is not nil.
func (h Host) Must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// Glob returns the paths that match a pattern.
func (h Host) Glob(pattern string) []string {
	h.t.Helper()
	paths, err := filepath.Glob(pattern)
	if len(paths) == 0 {
		h.t.Fatalf("got no file for %s: %v", pattern, err)
	}
	return paths
}

// Files returns the paths that the regular files had on the host.
func (h Host) Files() (paths []string) {
	h.t.Helper()
	h.Must(filepath.WalkDir(h.Root, func(path string, entry fs.DirEntry, err error) error {
		if path == h.OutsideDir {
			return fs.SkipDir
		}
		if err == nil && entry.Type().IsRegular() {
			paths = append(paths, strings.TrimPrefix(path, h.Root))
		}
		return err
	}))
	return paths
}

// Read returns the content of a file.
func (h Host) Read(path string) []byte {
	h.t.Helper()
	content, err := os.ReadFile(path)
	h.Must(err)
	return content
}

// Store returns the content of the host's snapshot.
func (h Host) Store() *store.Store {
	h.t.Helper()
	s, _, err := etcddb.Read(h.Glob(h.PeerDir + "/snapshots/*.db")[0], etcddb.Options{})
	h.Must(err)
	return s
}

// Values returns the store's values by key, for the keys with a prefix.
func (h Host) Values(prefix string) map[string][]byte {
	h.t.Helper()
	found, err := h.Store().Range(&pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefix + "\xff")})
	if err != nil || len(found.Kvs) == 0 {
		h.t.Fatalf("got no key with the prefix %s: %v", prefix, err)
	}
	values := map[string][]byte{}
	for _, kv := range found.Kvs {
		values[string(kv.Key)] = kv.Value
	}
	return values
}

// WantRecordsWhole fails the test unless the type T keeps every value of the store's JSON records with a prefix.
func WantRecordsWhole[T any](h Host, prefix string) {
	h.t.Helper()
	for _, value := range h.Values(prefix) {
		var record T
		h.Must(json.Unmarshal(value, &record))
		h.WantWhole(value, record)
	}
}

// WantWhole fails the test unless the JSON encoding of loaded has every value of stored. It may have more fields.
func (h Host) WantWhole(stored []byte, loaded any) {
	h.t.Helper()
	encoded, err := json.Marshal(loaded)
	h.Must(err)
	got, want := h.valuesByPath(encoded), h.valuesByPath(stored)
	if len(want) == 0 {
		h.t.Errorf("got the stored data %s, want some values to compare", stored)
	}
	for path, value := range want {
		if got[path] != value {
			h.t.Errorf("%T%s: got %v, want %v", loaded, path, got[path], value)
		}
	}
}

func (h Host) valuesByPath(text []byte) map[string]any {
	h.t.Helper()
	values := map[string]any{}
	var add func(path string, value any)
	add = func(path string, value any) {
		switch value := value.(type) {
		case map[string]any:
			for key, element := range value {
				add(path+"."+key, element)
			}
		case []any:
			for i, element := range value {
				add(fmt.Sprintf("%s[%d]", path, i), element)
			}
		default:
			values[path] = value
		}
	}
	var document any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	h.Must(decoder.Decode(&document))
	add("", document)
	return values
}
