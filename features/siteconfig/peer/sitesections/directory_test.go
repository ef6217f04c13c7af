package sitesections

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/hostapi/hostapitest"
)

func TestCheckDirectory_AsksThePeerThatHasIt(t *testing.T) {
	checker := directoryChecker{
		peers: func() []hostclient.Host { return []hostclient.Host{{Name: "a", Self: true}, {Name: "b"}} },
		target: func(h hostclient.Host) hostapi.Target {
			return hostapitest.Func[sections.Directory, sections.DirectoryCheck](func(_ context.Context, _ string, dir sections.Directory) (sections.DirectoryCheck, error) {
				return sections.DirectoryCheck{Problem: h.Name + " was asked for " + dir.Path}, nil
			})
		},
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	must(t, os.WriteFile(file, nil, 0o600))
	for request, want := range map[sections.Directory]string{
		{Peer: "a", Path: dir}:              "",
		{Peer: "a", Path: dir + "/missing"}: "no such file",
		{Peer: "a", Path: file}:             "not a directory",
		{Peer: "b", Path: "/mnt/b"}:         "b was asked for /mnt/b",
		{Peer: "c", Path: dir}:              `no peer "c"`,
	} {
		if got, err := checker.check(t.Context(), request); err != nil || (got.Problem == "") != (want == "") || !strings.Contains(got.Problem, want) {
			t.Errorf("%+v: got %q and %v, want %q", request, got.Problem, err, want)
		}
	}
}
