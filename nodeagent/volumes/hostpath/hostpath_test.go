package hostpath

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestCheckType_AllHostPathTypes(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "f")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		kind v1.HostPathType
		path string
		ok   bool
	}{
		{v1.HostPathUnset, dir + "/none", true},
		{v1.HostPathDirectory, dir, true}, {v1.HostPathDirectory, file, false}, {v1.HostPathDirectory, dir + "/none", false},
		{v1.HostPathFile, file, true}, {v1.HostPathFile, dir, false},
		{v1.HostPathDirectoryOrCreate, dir + "/made/deep", true}, {v1.HostPathDirectoryOrCreate, file, false},
		{v1.HostPathFileOrCreate, dir + "/made-file", true}, {v1.HostPathFileOrCreate, dir, false},
		{v1.HostPathSocket, file, false}, {v1.HostPathCharDev, "/dev/null", true}, {v1.HostPathCharDev, file, false}, {v1.HostPathBlockDev, "/dev/null", false},
	} {
		err := checkType(&v1.HostPathVolumeSource{Path: c.path, Type: &c.kind})
		if (err == nil) != c.ok || err != nil && !strings.Contains(err.Error(), c.path+" is not a ") {
			t.Errorf("%s as %q: got %v, want it accepted: %t", c.path, c.kind, err, c.ok)
		}
	}
}
