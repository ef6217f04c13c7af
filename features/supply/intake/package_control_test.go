package intake

import (
	"fmt"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testzstd"
)

// debOf returns a package with the given members, which are compressed with zstd.
func debOf(control, data []byte) archive.File {
	member := func(name string, content []byte) string {
		return fmt.Sprintf("%-16s%-12d%-6d%-6d%-8d%-10d`\n%s%s", name, 0, 0, 0, 644, len(content), content, "\n"[:len(content)%2])
	}
	members := member("debian-binary", []byte("2.0\n")) + member("control.tar.zst", control) + member("data.tar.zst", data)
	return archive.Bytes([]byte("!<arch>\n" + members))
}

func TestControl_RefusesAPackagePastALimit(t *testing.T) {
	prerequisite.Programs(t, "dpkg-deb")
	small := testzstd.TarOfZeros(t, "./control", 1)
	for want, deb := range map[string]archive.File{
		"too large":           debOf(testzstd.TarOfZeros(t, "./control", 100<<20), small),
		"2000 times its size": debOf(small, testzstd.TarOfZeros(t, "./file", 1<<30)),
	} {
		testalloc.WantRefusal(t, want, 8, func() error { _, err := Control(t.Context(), deb); return err })
	}
}
