package etcddb

import (
	"bytes"
	"crypto/sha256"
	"hash/fnv"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

const testPageSize = 4096

// fileWithRoot returns the beginning of a database of the given size, whose root is the page that follows the meta pages.
func fileWithRoot(size int64, flags uint16, overflow uint32, elements ...[]byte) []byte {
	b := make([]byte, 3*testPageSize)
	le.PutUint16(b[8:], metaPage)
	meta := b[pageHeaderSize:]
	le.PutUint32(meta, metaMagic)
	le.PutUint32(meta[4:], metaVersion)
	le.PutUint32(meta[8:], testPageSize)
	le.PutUint64(meta[16:], 2)
	le.PutUint64(meta[40:], uint64(size/testPageSize))
	sum := fnv.New64a()
	sum.Write(meta[:metaSize-8])
	le.PutUint64(meta[metaSize-8:], sum.Sum64())
	root := b[2*testPageSize:]
	le.PutUint64(root, 2)
	le.PutUint16(root[8:], flags)
	le.PutUint16(root[10:], uint16(len(elements)))
	le.PutUint32(root[12:], overflow)
	copy(root[pageHeaderSize:], bytes.Join(elements, nil))
	return b
}

func bucketElement(position, keySize, valueSize uint32) []byte {
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(le.AppendUint32(nil, bucketEntry), position), keySize), valueSize)
}

func TestRead_RefusesInputPastALimit(t *testing.T) {
	const gib = 1 << 30
	withMember := func(text string) []byte {
		var file bytes.Buffer
		buckets := map[string]map[string]string{bucketKey: {}, bucketMeta: {}, bucketMembers: {"1": text}}
		if _, err := streamTrees(t, testPageSize, buckets).WriteTo(&file); err != nil {
			t.Fatal(err)
		}
		return file.Bytes()
	}
	for name, c := range map[string]struct {
		head     []byte
		size     int64 // of the file, which is sparse after head
		skipHash bool
		want     string
		maxMiB   uint64
	}{
		"huge file":         {size: MaxFileBytes + testPageSize + sha256.Size, skipHash: true, want: "larger than 64 GiB", maxMiB: 1},
		"another format":    {size: gib + sha256.Size, want: "not an etcd", maxMiB: 1},
		"compressed":        {head: []byte("\x1f\x8b"), size: 1000, want: "cut off or compressed", maxMiB: 1},
		"pages are missing": {head: fileWithRoot(1<<60, leafPage, 0), size: gib + sha256.Size, want: "it ends here", maxMiB: 1},
		"huge leaf":         {head: fileWithRoot(gib, leafPage, 200_000), size: gib, skipHash: true, want: "more than 64 MiB", maxMiB: 1},
		"huge branch":       {head: fileWithRoot(gib, branchPage, 10_000), size: gib, skipHash: true, want: "more than 1 MiB", maxMiB: 1},
		"overlapping values": {
			head: fileWithRoot(gib, leafPage, 0, bucketElement(100, 1, 3000), bucketElement(100, 2, 3000)),
			size: gib, skipHash: true, want: "leaf page overlap", maxMiB: 1,
		},
		"huge member":    {head: withMember(strings.Repeat(" ", 5<<20) + "{}"), want: "larger than 4 MiB", maxMiB: 16},
		"complex member": {head: withMember(`{"peerURLs":[` + strings.Repeat(`"",`, 500_000) + `""]}`), want: "keys and values", maxMiB: 8},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "snapshot.db")
			if err := os.WriteFile(path, c.head, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Truncate(path, max(c.size, int64(len(c.head)))); err != nil {
				t.Fatal(err)
			}
			testalloc.WantRefusal(t, c.want, c.maxMiB, func() error { _, _, err := Read(path, Options{SkipHashCheck: c.skipHash}); return err })
		})
	}
}

func TestRead_DoesNotWaitForAPipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	testalloc.WantRefusal(t, "not a regular file", 1, func() error { _, _, err := Read(path, Options{}); return err })
}
