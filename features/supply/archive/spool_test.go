package archive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"
	"testing"
)

func gzipped(t testing.TB, parts ...[]byte) []byte {
	var b bytes.Buffer
	z, err := gzip.NewWriterLevel(&b, gzip.BestSpeed)
	if err == nil {
		_, err = z.Write(bytes.Join(parts, nil))
	}
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func tarHeader(t *testing.T, size int64) []byte {
	var b bytes.Buffer
	if err := tar.NewWriter(&b).WriteHeader(&tar.Header{Name: "file", Size: size}); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestTar_RefusesBeforeItFillsTheDisk(t *testing.T) {
	zeros := make([]byte, 20<<20)
	for name, c := range map[string]struct {
		opened  Opened
		content []byte
		want    string
	}{
		"not a tar archive":    {content: gzipped(t, bytes.Repeat([]byte("x"), 4<<20)), want: "not a tar archive"},
		"only zeros":           {content: gzipped(t, zeros), want: "not a tar archive"},
		"larger than the disk": {content: gzipped(t, tarHeader(t, 1<<60), zeros[:4<<20]), want: "does not fit"},
		"into the reserve":     {opened: Opened{Reserve: 1 << 60}, content: gzipped(t, tarHeader(t, 100<<20), zeros[:4<<20]), want: "does not fit"},
		"past the limit":       {opened: Opened{Limit: 1 << 20}, content: gzipped(t, tarHeader(t, 2<<20), zeros[:4<<20]), want: "limit of 1 MiB"},
	} {
		t.Run(name, func(t *testing.T) {
			defer c.opened.Close()
			_, err := c.opened.Tar(Bytes(c.content))
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
			if fi, err := c.opened.files[0].Stat(); err != nil || fi.Size() > 4096 {
				t.Errorf("the temporary file is %+v (%v), want at most 4096 bytes", fi, err)
			}
		})
	}
}

func TestTar_VerifiesTheChecksumOfACompressedArchive(t *testing.T) {
	var o Opened
	defer o.Close()
	content := gzipped(t, tarHeader(t, 5), []byte("hello"), make([]byte, 10240-517))
	tree, err := o.Tar(Bytes(content))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(tree["file"].Reader()); string(got) != "hello" {
		t.Errorf("got %q, %v, want hello", got, err)
	}
	content[len(content)-8] ^= 1
	if _, err := o.Tar(Bytes(content)); !errors.Is(err, gzip.ErrChecksum) {
		t.Errorf("with a wrong checksum: got %v, want %v", err, gzip.ErrChecksum)
	}
}
