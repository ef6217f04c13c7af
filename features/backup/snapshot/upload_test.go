package snapshot

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/pkg/sftp"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

// scheduleWithSnapshot returns a Schedule that uploads to d, and a snapshot that it has saved.
func scheduleWithSnapshot(t *testing.T, d Destination, keys int) (*Schedule, snapshotapi.File) {
	t.Helper()
	s, err := New(Config{Log: slog.New(slog.DiscardHandler), Dir: t.TempDir(), StateDir: stateDirOf(t), Settings: fixed(time.Hour, 3, d), Store: sample(t, keys),
		Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: 0xa1} }, Ready: func() bool { return true }, Uploads: func() bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	f, err := s.Save(snapshotapi.Auto)
	if err != nil {
		t.Fatal(err)
	}
	return s, f
}

// Interrupted connections leave at most one partial file, which the next successful upload removes. This holds whether
// or not the server can rename over an existing file.
func TestUpload_RemovesPartialSFTPFiles(t *testing.T) {
	for server, extensions := range map[string][]string{"OpenSSH": {"posix-rename@openssh.com", "hardlink@openssh.com"}, "another": nil} {
		t.Run(server, func(t *testing.T) {
			if err := sftp.SetSFTPExtensions(extensions...); err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := sftp.SetSFTPExtensions("hardlink@openssh.com", "posix-rename@openssh.com", "statvfs@openssh.com"); err != nil {
					t.Error(err)
				}
			}()
			var breakAfter atomic.Int64
			cfg := sshBreaking(t, &breakAfter)
			s, f := scheduleWithSnapshot(t, NewSSH(cfg), 40000)
			unfinished := func() (out []string) {
				for _, n := range inDirectory(t, cfg.Directory) {
					if strings.HasPrefix(n, tmpPrefix) {
						out = append(out, n)
					}
				}
				return out
			}
			// Add another cluster's upload in progress, and a year-old partial file of the first release.
			theirs, dead := tmpPrefix+FileName(snapshotapi.Auto, at(1), 1, other)+".x", tmpPrefix+FileName(snapshotapi.Auto, at(1), 1, "")
			touch(t, cfg.Directory, theirs, dead)
			if err := os.Chtimes(filepath.Join(cfg.Directory, dead), time.Time{}, time.Now().Add(-year)); err != nil {
				t.Fatal(err)
			}
			breakAfter.Store(f.Bytes / 2)
			for range 3 {
				if err := s.upload(t.Context(), s.remotes[0], f); err == nil {
					t.Fatal("got no error from a broken connection, want an error")
				}
				if left := unfinished(); len(left) > 3 {
					t.Errorf("got partial files %v, want at most 3", left)
				}
			}
			breakAfter.Store(0)
			for range 2 { // The second upload replaces the first.
				if err := s.upload(t.Context(), s.remotes[0], f); err != nil {
					t.Fatal(err)
				}
			}
			if got, want := inDirectory(t, cfg.Directory), []string{encryptedName(f.Name), theirs}; !sameNames(got, want) {
				t.Errorf("in the directory: %v, want %v", got, want)
			}
			if p := s.Status()[1]; p.Problem() != nil {
				t.Error(p.Problem())
			}
		})
	}
}

// The next upload removes the multipart uploads of a killed process, but not those of other clusters or programs.
func TestUpload_RemovesAbandonedS3Parts(t *testing.T) {
	cfg := s3At(t)
	d, c := NewS3(cfg), s3Client(t, cfg)
	s, f := scheduleWithSnapshot(t, d, 10)
	theirs := FileName(snapshotapi.Auto, at(1), 1, other)
	for _, name := range []string{FileName(snapshotapi.Auto, at(1), 1, one), FileName(snapshotapi.Auto, at(2), 1, one), theirs, "film.mkv"} {
		id, err := c.NewMultipartUpload(t.Context(), cfg.Bucket, cfg.Prefix+name, minio.PutObjectOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.PutObjectPart(t.Context(), cfg.Bucket, cfg.Prefix+name, id, 1, strings.NewReader("x"), 1, minio.PutObjectPartOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	left := func() (out []string) {
		l, err := c.ListMultipartUploads(t.Context(), cfg.Bucket, cfg.Prefix, "", "", "", 1000)
		if err != nil {
			t.Fatal(err)
		}
		for _, u := range l.Uploads {
			out = append(out, strings.TrimPrefix(u.Key, cfg.Prefix))
		}
		return out
	}
	if err := s.upload(t.Context(), s.placeOf(d), f); err != nil {
		t.Fatal(err)
	}
	if got := left(); !sameNames(got, []string{theirs, "film.mkv"}) {
		t.Errorf("got unfinished uploads %v, want the other cluster's and film.mkv", got)
	}
	if err := d.Sweep(t.Context(), one, time.Now().Add(2*partialFileMaxAge)); err != nil {
		t.Fatal(err)
	}
	if got := left(); !sameNames(got, []string{"film.mkv"}) {
		t.Errorf("got unfinished uploads %v two days later, want only film.mkv", got)
	}
}

// A large snapshot is uploaded in parts and downloads unchanged.
func TestS3_MultipartRoundTrip(t *testing.T) {
	d := NewS3(s3At(t))
	want := make([]byte, 40<<20)
	for i := range want {
		want[i] = byte(i >> 12)
	}
	path := write(t, FileName(snapshotapi.Auto, at(1), 1, one), want)
	var progressCalls atomic.Int64
	if err := putFile(t.Context(), d, path, func() { progressCalls.Add(1) }); err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	if err := d.Get(t.Context(), filepath.Base(path), &got); err != nil || !bytes.Equal(got.Bytes(), want) || progressCalls.Load() < 10 {
		t.Errorf("got %d bytes, %d progress calls, error %v; want the original 40 MiB and at least 10 calls", got.Len(), progressCalls.Load(), err)
	}
}

// failingDestination is a destination whose Put fails or hangs. It records the time of each call.
type failingDestination struct {
	place
	putTimes []time.Time
	hang     bool
}

func (h *failingDestination) Put(ctx context.Context, _ string, _ io.Reader, _ int64, _ func()) error {
	h.putTimes = append(h.putTimes, time.Now())
	if !h.hang {
		return errors.New("unreachable")
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// A failed upload is retried a few times with backoff, and a hanging upload times out.
func TestUpload_BoundedRetries(t *testing.T) {
	for _, hang := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := &failingDestination{place: place{have: map[string]bool{}}, hang: hang}
			s, f := scheduleWithSnapshot(t, h, 1)
			s.uploadWithRetry(t.Context(), s.placeOf(h), f)
			if len(h.putTimes) != maxUploadAttempts {
				t.Fatalf("hang=%t: got %d attempts, want maxUploadAttempts", hang, len(h.putTimes))
			}
			for i := 2; i < len(h.putTimes); i++ {
				if a, b := h.putTimes[i-1].Sub(h.putTimes[i-2]), h.putTimes[i].Sub(h.putTimes[i-1]); b <= a || b > 20*time.Minute {
					t.Errorf("hang=%t: got delays %s and %s, want them to grow up to 20m", hang, a, b)
				}
			}
			if p := s.Status()[1]; p.Problem() == nil || hang && !strings.Contains(p.Error, "no progress") {
				t.Errorf("hang=%t: got status %+v, want the upload error", hang, p)
			}
		})
	}
}

// A peer that loses the leadership cancels its upload and reports no problem.
func TestUpload_CanceledOnLeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &failingDestination{place: place{have: map[string]bool{}}, hang: true}
		s, f := scheduleWithSnapshot(t, h, 1)
		var isDeposed atomic.Bool
		s.cfg.Uploads = func() bool { return !isDeposed.Load() }
		done := make(chan error)
		go func() { done <- s.upload(t.Context(), s.placeOf(h), f) }()
		synctest.Wait()
		isDeposed.Store(true)
		began := time.Now()
		if err := <-done; !errors.Is(err, errNotLeader) || time.Since(began) > time.Minute {
			t.Errorf("got %v after %s, want errNotLeader within a minute", err, time.Since(began))
		}
		if p := s.Status()[1]; p.Problem() != nil {
			t.Error(p.Problem())
		}
	})
}

func TestS3_ErrorOmitsEndpointQuery(t *testing.T) {
	missing := t.TempDir() + "/key"
	_, err := NewS3(snapshotapi.S3Config{Endpoint: "https://s3.example?X-Amz-Signature=hush", Bucket: "b", AccessKeyFile: missing, SecretKeyFile: missing}).List(t.Context())
	if err == nil || !strings.Contains(err.Error(), "s3.example") || strings.Contains(err.Error(), "hush") {
		t.Error(err)
	}
}
