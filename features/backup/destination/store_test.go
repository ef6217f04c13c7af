package destination_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/features/backup/configured"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantFailure requires an error that does not claim that an object is missing.
func wantFailure(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q that is not fs.ErrNotExist", err, text)
	}
}

func random(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

func put(t *testing.T, s sitebackup.ObjectStore, name string, data []byte) error {
	return s.Put(t.Context(), name, bytes.NewReader(data), int64(len(data)))
}

func get(t *testing.T, s sitebackup.ObjectStore, name string, offset, length int64) ([]byte, error) {
	r, err := s.Get(t.Context(), name, offset, length)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func list(t *testing.T, s sitebackup.ObjectStore, dir string) (string, error) {
	var found []string
	err := s.List(t.Context(), dir, func(o sitebackup.Object) error {
		found = append(found, fmt.Sprint(o.Name, "=", o.Bytes))
		return nil
	})
	slices.Sort(found)
	return strings.Join(found, " "), err
}

func open(t *testing.T, c peer.Config) sitebackup.ObjectStore {
	s, err := configured.Open(c)
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func remote(t *testing.T, local sitebackup.ObjectStore) sitebackup.ObjectStore {
	directory := func(context.Context, string) (sitebackup.ObjectStore, error) {
		if local == nil {
			return nil, errors.New("the peer has another value of backupDirectory")
		}
		return local, nil
	}
	server := httptest.NewTLSServer(hostapi.NewMux(hostapi.PeerAPI, destination.Routes(directory, destination.HostDirectory("a", t.TempDir()))))
	t.Cleanup(server.Close)
	return destination.Remote("peer", "", func() (hostapi.Target, error) {
		return hostapi.Endpoint{Client: server.Client(), URL: server.URL}, nil
	})
}

// testContract checks an uninitialized destination against sitebackup.ObjectStore, and leaves only the marker.
func testContract(t *testing.T, s sitebackup.ObjectStore) {
	wantMissing := func(name string) {
		t.Helper()
		_, statErr := s.Stat(t.Context(), name)
		if _, err := get(t, s, name, 0, 0); !errors.Is(err, fs.ErrNotExist) || !errors.Is(statErr, fs.ErrNotExist) {
			t.Errorf("%s: got %v and %v, want fs.ErrNotExist", name, err, statErr)
		}
	}
	wantMissing(sitebackup.MarkerObject)
	data := random(1500000)
	must(t, errors.Join(put(t, s, sitebackup.MarkerObject, []byte("{}")), put(t, s, "a/b/c", data[:9]), put(t, s, "a/b/c", data), put(t, s, "ab/empty", nil)))

	other := func(size int) io.Reader { return bytes.NewReader(make([]byte, size)) }
	for _, name := range []string{"a/b/c", "a/new"} {
		wantFailure(t, s.Put(t.Context(), name, other(65535), 65536), "size")
		wantFailure(t, s.Put(t.Context(), name, other(65537), 65536), "size")
		wantFailure(t, s.Put(t.Context(), name, other(1), 0), "size")
		wantFailure(t, s.Put(t.Context(), name, io.MultiReader(other(65536), iotest.ErrReader(errors.New("late error"))), 65536), "late error")
	}
	for _, name := range []string{"", "../x", "a/../../x"} {
		wantFailure(t, put(t, s, name, nil), "invalid")
	}
	for span, want := range map[[2]int64][]byte{{0, 0}: data, {0, 1}: data[:1], {7, 0}: data[7:], {7, 70000}: data[7:70007], {1499990, 99}: data[1499990:]} {
		if got, err := get(t, s, "a/b/c", span[0], span[1]); err != nil || !bytes.Equal(got, want) {
			t.Errorf("offset and length %v: got %d bytes, %v, want %d stored bytes", span, len(got), err, len(want))
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	r, err := s.Get(ctx, "a/b/c", 0, 0)
	cancel()
	must(t, err)
	_, err = io.ReadAll(r)
	r.Close()
	wantFailure(t, err, "canceled")

	var writers sync.WaitGroup
	for i := range 8 {
		writers.Go(func() {
			name := fmt.Sprint("shared/dir/", i)
			if err := errors.Join(put(t, s, name, data[:5]), s.Delete(t.Context(), name)); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	must(t, s.RemovePartial(t.Context()))
	for dir, want := range map[string]string{"": "a/b/c=1500000 ab/empty=0 destination.json=2", "a": "a/b/c=1500000", "missing": ""} {
		if got, err := list(t, s, dir); err != nil || got != want {
			t.Errorf("list %q: got %q, %v, want %q", dir, got, err, want)
		}
	}
	for _, name := range []string{"a/b/c", "a/b/c", "ab/empty"} {
		must(t, s.Delete(t.Context(), name))
		wantMissing(name)
	}
}

func TestDirectory_Contract(t *testing.T) { testContract(t, destination.Directory(t.TempDir())) }

func TestRemote_Contract(t *testing.T) {
	testContract(t, remote(t, destination.Directory(t.TempDir())))
}

func TestDirectory_NotMounted(t *testing.T) {
	dir := t.TempDir()
	wantFailure(t, put(t, destination.Directory(dir+"/missing"), sitebackup.MarkerObject, nil), "mount the disk")
	for _, s := range []sitebackup.ObjectStore{destination.Directory(dir), remote(t, destination.Directory(dir))} {
		_, getErr := get(t, s, "sets/a", 0, 0)
		_, statErr := s.Stat(t.Context(), "sets/a")
		_, listErr := list(t, s, "sets")
		for _, err := range []error{getErr, statErr, listErr, put(t, s, "sets/a", nil), s.Delete(t.Context(), "sets/a")} {
			wantFailure(t, err, "mount the disk")
			if !destination.IsMissingRoot(err) {
				t.Errorf("got %v, want the error for a missing root", err)
			}
		}
	}
	if entries, _ := os.ReadDir(dir); len(entries) > 0 {
		t.Errorf("got %v in the mount point, want nothing", entries)
	}
}

func TestDirectory_RemovesLeftovers(t *testing.T) {
	s := destinationtest.Directory(t)
	root := s.String() + "/" + sitebackup.RootDir
	must(t, errors.Join(put(t, s, "a/b/c", nil), s.Delete(t.Context(), "a/b/c"), os.WriteFile(root+"/partial/x", nil, 0o600)))
	must(t, errors.Join(os.Mkdir(root+"/locks", 0o700), os.WriteFile(root+"/locks/x", nil, 0o600)))
	if got, err := list(t, s, ""); got != "" || err != nil {
		t.Errorf("got %q, %v, want no objects", got, err)
	}
	must(t, s.RemovePartial(t.Context()))
	for _, name := range []string{"/a", "/partial/x"} {
		if _, err := os.Stat(root + name); err == nil {
			t.Errorf("%s still exists", name)
		}
	}
}

func TestOpen_NamesTheWrongSetting(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	missing := t.TempDir() + "/missing"
	for setting, s := range map[string]sitebackup.ObjectStore{
		"backupS3.accessKeyFile": open(t, peer.Config{BackupS3: snapshotapi.S3Config{Endpoint: server.URL, AccessKeyFile: missing}}),
		"backupSSH.keyFile":      open(t, peer.Config{BackupSSH: snapshotapi.SSHConfig{Address: server.Listener.Addr().String(), KeyFile: missing}}),
		"backupDirectory":        remote(t, nil),
	} {
		_, err := get(t, s, sitebackup.MarkerObject, 0, 0)
		wantFailure(t, err, setting)
	}
}

// silentPeer reads an upload and never responds.
type silentPeer struct{}

func (silentPeer) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestPut_TimeoutCountsOnlyTheDestinationsDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := destination.Remote("peer", "", func() (hostapi.Target, error) { return silentPeer{}, nil })
		r, w := io.Pipe()
		start := time.Now()
		time.AfterFunc(time.Hour, func() {
			fmt.Fprint(w, "x")
			w.Close()
		})
		for at, want := range map[time.Duration]time.Duration{time.Minute: 0, 61 * time.Minute: time.Minute} {
			time.AfterFunc(at, func() {
				if got := s.LongestWait(); got != want {
					t.Errorf("after %v: got a wait of %v, want %v", at, got, want)
				}
			})
		}
		wantFailure(t, s.Put(t.Context(), "a", r, 1), "has not responded")
		if got := s.LongestWait(); got != 0 {
			t.Errorf("after the call: got a wait of %v, want none", got)
		}
		if got := time.Since(start); got != 62*time.Minute {
			t.Errorf("got the error after %v, want 1h2m", got)
		}
	})
}
