package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_BundleKeepsTheStrictestMode(t *testing.T) {
	prepareSite(t, []byte("base"))
	image := webImage(t, []byte("base"), "2")
	pt.Run(t, "gzip", image)
	inputs := []struct{ source, member string }{
		{pt.Deb(t, "shop", "1", "", nil), "shop_1_all.deb"},
		{image + ".gz", "images/" + filepath.Base(image)},
		{pt.File(t, "notes", "text"), "notes"},
	}
	property.Check(t, 6, func(r *rapid.T) {
		dir, strictest := t.TempDir(), fs.FileMode(0o644)
		want := map[string]fs.FileMode{}
		var sources []string
		for _, input := range inputs {
			mode := rapid.SampledFrom([]fs.FileMode{0o644, 0o644, 0o640, 0o600}).Draw(r, input.member)
			pt.Must(t, os.Chmod(input.source, mode))
			strictest &= mode
			sources = append(sources, input.source)
			want["full/"+input.member], want["directory/"+input.member] = mode, mode
		}
		runPack(t, "bundle --key k -o "+dir+"/full.tar", sources...)
		runPack(t, "bundle --key k -o "+dir+"/directory", sources...)
		runPack(t, "bundle --key k --inventory site.json -o "+dir+"/direct.tar", sources...)
		pt.Run(t, "tar", "-C", dir, "-xpf", dir+"/full.tar")
		want["full.tar"], want["direct.tar"] = strictest, strictest
		pt.Run(t, "install", "-m644", dir+"/full.tar", dir+"/copy.tar")
		for i, full := range []string{"full.tar", "copy.tar", "full", "directory"} {
			update := "update-" + strconv.Itoa(i)
			runPack(t, "reduce --inventory site.json -o "+dir+"/"+update+".tar", dir+"/"+full)
			pt.Run(t, "tar", "-C", dir, "-xpf", dir+"/"+update+".tar")
			want[update+".tar"], want[update+"/notes"] = strictest, strictest
		}
		for name, mode := range want {
			info, err := os.Stat(filepath.Join(dir, name))
			pt.Must(t, err)
			if info.Mode() != mode {
				r.Errorf("%s: got mode %04o, want %04o", name, info.Mode(), mode)
			}
		}
	})
}
