package snapshot

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// s3Client is another program's client for a server of s3At.
func s3Client(t *testing.T, cfg snapshotapi.S3Config) *minio.Core {
	ca, err := os.ReadFile(cfg.CAFile)
	noError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	c, err := minio.NewCore(strings.TrimPrefix(cfg.Endpoint, "https://"), &minio.Options{
		Creds: credentials.NewStaticV4("other", "other", ""), Secure: true, Region: cfg.Region,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}},
	})
	noError(t, err)
	return c
}

// wantOnly checks that d lists exactly one snapshot, which was stored during the test, and reads parts of it.
func wantOnly(t *testing.T, d Destination, name string, content []byte) {
	t.Helper()
	files, err := d.List(t.Context())
	noError(t, err)
	if len(files) != 1 || files[0].Name != name || files[0].Bytes != int64(len(content)) || time.Since(files[0].Stored) > time.Hour {
		t.Fatalf("got %+v, want only %s with its size and time", files, name)
	}
	noError(t, d.Look(t.Context(), name, func(r io.ReaderAt, size int64) error {
		part := make([]byte, 4)
		if n, err := r.ReadAt(part, 1); err != nil || !bytes.Equal(part[:n], content[1:5]) {
			t.Errorf("got %q and %v, want %q", part[:n], err, content[1:5])
		}
		if n, err := r.ReadAt(part, size-2); !errors.Is(err, io.EOF) || !bytes.Equal(part[:n], content[size-2:]) {
			t.Errorf("got %q and %v at the end, want %q and EOF", part[:n], err, content[size-2:])
		}
		return nil
	}))
}

func TestS3_KeyIsThePrefixAndTheName(t *testing.T) {
	name, content := FileName(snapshotapi.Auto, at(1), 1, one), []byte("a snapshot")
	for _, prefix := range []string{"", "a/", "a/b-"} {
		cfg := s3At(t)
		cfg.Prefix = prefix
		d, c := NewS3(cfg), s3Client(t, cfg)
		_, err := c.Client.PutObject(t.Context(), cfg.Bucket, prefix+"below/"+name, strings.NewReader("x"), 1, minio.PutObjectOptions{})
		noError(t, err)
		noError(t, putFile(t.Context(), d, write(t, name, content), still))
		if _, err := c.StatObject(t.Context(), cfg.Bucket, prefix+name, minio.StatObjectOptions{}); err != nil {
			t.Errorf("got %v, want the object %q", err, prefix+name)
		}
		wantOnly(t, d, name, content)
	}
}

func TestSSH_UsesOnlyTheConfiguredDirectory(t *testing.T) {
	name, content, cfg := FileName(snapshotapi.Auto, at(1), 1, one), []byte("a snapshot"), sshAt(t)
	d, below, path := NewSSH(cfg), filepath.Join(cfg.Directory, "below"), write(t, name, content)
	noError(t, os.Mkdir(below, 0o700))
	touch(t, below, name, tmpPrefix+name+".x")
	noError(t, putFile(t.Context(), d, path, still))
	noError(t, d.Sweep(t.Context(), one, time.Now()))
	wantOnly(t, d, name, content)
	if got, nested := inDirectory(t, cfg.Directory), inDirectory(t, below); !sameNames(got, []string{name, "below"}) || len(nested) != 2 {
		t.Errorf("got %v, and %v in the subdirectory; want the snapshot and an unchanged subdirectory", got, nested)
	}

	cfg.Directory = filepath.Join(cfg.Directory, "missing")
	_, listErr := NewSSH(cfg).List(t.Context())
	for _, err := range []error{listErr, putFile(t.Context(), NewSSH(cfg), path, still)} {
		if err == nil || !strings.Contains(err.Error(), cfg.Directory+": the directory does not exist") {
			t.Errorf("got %v, want an error about the missing directory", err)
		}
	}
}
