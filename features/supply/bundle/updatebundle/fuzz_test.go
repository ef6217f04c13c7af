package updatebundle

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"path"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
)

// FuzzUpdateBundle uses content both as a Debian package and as the remainder of the file "a".
func FuzzUpdateBundle(f *testing.F) {
	const limit = 1 << 20
	blob := []byte("base")
	blobs := map[digest.Digest]archive.File{digest.FromBytes(blob): archive.Bytes(blob)}
	f.Add(fmt.Sprintf(`{"version":1,"files":{"a":{"size":7,"omitted":[{"offset":1,"size":4,"digest":%q}]}}}`, digest.FromBytes(blob)), []byte("xyz"))
	f.Add(`{"version":1,"files":{"b":{"size":0}}}`, fmt.Appendf(nil, "%s%-48s%-10d`\n2.0\n%-48s%-10d`\ndata", arMagic, "debian-binary", 3, "data.tar", 4))
	compressor := gzip.NewWriter(nil)
	f.Fuzz(func(t *testing.T, manifestText string, content []byte) {
		if data, offset, ok := dataMember(archive.Bytes(content)); ok {
			if got, err := data.ReadAll(data.Size); err != nil || !bytes.Equal(got, content[offset:offset+data.Size]) {
				t.Fatalf("the data member: got %q, %v, want %d bytes from offset %d", got, err, data.Size, offset)
			}
		}

		tree := archive.Tree{manifestFile: archive.Bytes([]byte(manifestText))}
		updates, err := Open(tree)
		if err != nil {
			return
		}
		var remainder bytes.Buffer
		compressor.Reset(&remainder)
		_, err = compressor.Write(content)
		if err := errors.Join(err, compressor.Close()); err != nil {
			t.Fatal(err)
		}
		tree[remainderPath("a")] = archive.Bytes(remainder.Bytes())
		opened := archive.Opened{Limit: limit}
		defer opened.Close()
		if updates[0].Restore(&opened, blobs) != nil {
			return
		}
		for name, file := range updates[0].manifest.Files {
			got, err := tree[path.Clean(name)].ReadAll(limit)
			if err != nil || int64(len(got)) != file.Size {
				t.Fatalf("%s: got %d bytes, %v, want %d", name, len(got), err, file.Size)
			}
			for _, r := range file.Omitted {
				if part := got[r.Offset : r.Offset+r.Size]; !bytes.Equal(part, blob) {
					t.Fatalf("%s at offset %d: got %q, want %q", name, r.Offset, part, blob)
				}
			}
		}
	})
}
