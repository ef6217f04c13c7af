package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestTar_NamesAndLinksStayBelowTheRoot(t *testing.T) {
	outside := filepath.Join(t.TempDir(), "outside")
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err := os.WriteFile(outside, nil, 0o600)
	for _, h := range []tar.Header{
		{Name: "./dir/plain"},
		{Name: "../parent"},
		{Name: "dir/../../../deep"},
		{Name: "/absolute"},
		{Name: "dir/symlink", Typeflag: tar.TypeSymlink, Linkname: "plain"},
		{Name: "symlink-out", Typeflag: tar.TypeSymlink, Linkname: outside},
		{Name: "hardlink-out", Typeflag: tar.TypeLink, Linkname: outside},
	} {
		err = errors.Join(err, w.WriteHeader(&h))
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	var o Opened
	defer o.Close()
	tree, err := o.Tar(Bytes(b.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := slices.Sorted(maps.Keys(tree)), []string{"absolute", "deep", "dir/plain", "dir/symlink", "parent"}; !slices.Equal(got, want) {
		t.Errorf("got the names %q, want %q", got, want)
	}
}
