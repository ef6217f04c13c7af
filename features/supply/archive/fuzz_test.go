package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"testing"
)

// withChecksums repairs each header's checksum. Otherwise nearly every mutation of a header would be refused at once.
func withChecksums(data []byte) []byte {
	data = bytes.Clone(data)
	for block := range slices.Chunk(data, 512) {
		if len(block) < 512 || string(block[257:262]) != "ustar" {
			continue
		}
		copy(block[148:], "        ")
		sum := 0
		for _, c := range block {
			sum += int(c)
		}
		copy(block[148:], fmt.Sprintf("%06o\x00", sum))
	}
	return data
}

// FuzzTar checks that names stay below the root, and that random access agrees with reading the archive as a stream.
func FuzzTar(f *testing.F) {
	plain := tarEntries(f, tar.Header{Name: "./dir/file", Size: 5},
		tar.Header{Name: "dir/symlink", Typeflag: tar.TypeSymlink, Linkname: "file"},
		tar.Header{Name: "../hardlink", Typeflag: tar.TypeLink, Linkname: "dir/symlink"})
	f.Add(plain)
	f.Add(gzipped(f, plain))
	f.Add(sparseEntry(f))
	for _, format := range []tar.Format{tar.FormatPAX, tar.FormatGNU} {
		f.Add(tarEntries(f, tar.Header{Name: strings.Repeat("n", 101), Size: 1, Format: format}))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		o, input := Opened{Limit: 1 << 20}, Bytes(withChecksums(data))
		defer o.Close()
		tree, err := o.Tar(input)
		if o.spooledBytes > o.Limit {
			t.Fatalf("got %d temporary bytes, want at most %d", o.spooledBytes, o.Limit)
		}
		if err != nil {
			return
		}
		files, isLink := readAsStream(t, input)
		for name := range files {
			if _, ok := tree[name]; !ok && name != "" && !isIgnored(name[strings.LastIndex(name, "/")+1:]) {
				t.Errorf("the file %q is missing", name)
			}
		}
		for name, file := range tree {
			if !fs.ValidPath(strings.ToValidUTF8(name, "x")) {
				t.Errorf("got the name %q, want a clean relative path", name)
			}
			got, err := io.ReadAll(file.Reader())
			if err != nil || int64(len(got)) != file.Size {
				t.Errorf("%q: got %d bytes and error %v, want %d bytes", name, len(got), err, file.Size)
			}
			if want, ok := files[name]; !isLink[name] && (!ok || !bytes.Equal(got, want)) {
				t.Errorf("%q: got %q, want %q (in the archive: %v)", name, got, want, ok)
			}
		}
	})
}

func readAsStream(t *testing.T, input File) (files map[string][]byte, isLink map[string]bool) {
	stream, err := Decompressed(input)
	if err != nil {
		t.Fatal(err)
	}
	if stream == nil {
		stream = input.Reader()
	}
	files, isLink = map[string][]byte{}, map[string]bool{}
	for r := tar.NewReader(stream); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, isLink
		}
		if err == nil && h.Typeflag == tar.TypeReg {
			files[cleanEntryName(h.Name)], err = io.ReadAll(r)
		}
		if err != nil {
			t.Fatalf("Tar accepted a damaged archive: %v", err)
		}
		if h.Typeflag == tar.TypeLink || h.Typeflag == tar.TypeSymlink {
			isLink[cleanEntryName(h.Name)] = true
		}
	}
}
