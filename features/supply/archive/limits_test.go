package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testzstd"
)

// tarEntries returns entries filled with the letter x, without the end marker, so that results can be concatenated.
func tarEntries(t testing.TB, headers ...tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		headerErr := w.WriteHeader(&h)
		_, err := w.Write(bytes.Repeat([]byte("x"), int(h.Size)))
		if err := errors.Join(headerErr, err, w.Flush()); err != nil {
			t.Fatal(err)
		}
	}
	return b.Bytes()
}

// sparseEntry returns a file that is one hole. Go's writer drops GNU.sparse records, so they are renamed afterwards.
func sparseEntry(t testing.TB) []byte {
	records := map[string]string{"GNU.rename.size": "9000", "GNU.rename.numblocks": "1", "GNU.rename.map": "9000,0"}
	return bytes.ReplaceAll(tarEntries(t, tar.Header{Name: "hole", PAXRecords: records}), []byte("rename"), []byte("sparse"))
}

// repeatingReader repeats its bytes without end.
type repeatingReader []byte

func (r repeatingReader) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) {
		n += copy(p[n:], r[(offset+int64(n))%int64(len(r)):])
	}
	return n, nil
}

func TestTar_RefusesInputPastALimit(t *testing.T) {
	terabyteOf := func(h tar.Header) File { return File{ReaderAt: repeatingReader(tarEntries(t, h)), Size: 1 << 40} }
	long := strings.Repeat("n", maxNameBytes)
	files := make([]tar.Header, maxFiles+1)
	for i := range files {
		files[i].Name = fmt.Sprint(i)
	}
	for name, c := range map[string]struct {
		file   File
		want   string
		maxMiB uint64
	}{
		"files":                {Bytes(tarEntries(t, files...)), "more than 100000 files", 128},
		"directories":          {terabyteOf(tar.Header{Name: "dir/"}), "more than 200000 entries", 128},
		"name":                 {terabyteOf(tar.Header{Name: long + "n"}), "longer than 4096", 1},
		"name in gzip":         {Bytes(gzipped(t, tarEntries(t, tar.Header{Name: long + "n"}))), "longer than 4096", 1},
		"link target":          {terabyteOf(tar.Header{Name: "link", Typeflag: tar.TypeLink, Linkname: long + "n"}), "longer than 4096", 1},
		"all names":            {terabyteOf(tar.Header{Name: long}), "more than 32 MiB", 384},
		"sparse file":          {Bytes(sparseEntry(t)), "sparse file", 1},
		"zstd window of 1 GiB": {Bytes([]byte("\x28\xb5\x2f\xfd\x00\xa0\x01\x00\x00")), "not a tar archive", 1},
	} {
		t.Run(name, func(t *testing.T) {
			var o Opened
			defer o.Close()
			testalloc.WantRefusal(t, c.want, c.maxMiB, func() error { _, err := o.Tar(c.file); return err })
		})
	}
}

func TestTar_FollowsLinksUpToTheLimit(t *testing.T) {
	headers := []tar.Header{{Name: "0"}, {Name: "loop", Typeflag: tar.TypeSymlink, Linkname: "loop"}}
	for i := range maxLinkDepth + 1 {
		headers = append(headers, tar.Header{Name: fmt.Sprint(i + 1), Typeflag: tar.TypeSymlink, Linkname: fmt.Sprint(i)})
	}
	tree, err := new(Opened).Tar(Bytes(tarEntries(t, headers...)))
	if got, want := strings.Join(slices.Sorted(maps.Keys(tree)), " "), "0 1 2 3 4 5 6 7 8"; err != nil || got != want {
		t.Errorf("got the names %q and error %v, want %q", got, err, want)
	}
}

func TestDecompressed_RefusesAFileThatExpandsTooFar(t *testing.T) {
	testalloc.WantRefusal(t, "2000 times its size", 8, func() error {
		plain, err := Decompressed(Bytes(testzstd.Zeros(nil, 80<<20)))
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, plain)
		return err
	})
}
