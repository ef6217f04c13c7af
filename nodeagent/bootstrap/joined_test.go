package bootstrap

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A node whose state disk was not mounted at boot must not be treated as a new host.
func TestJoin_FailsWhenStateDirIsUnmounted(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		setup  func(t *testing.T, s *site)
		advice []string // expected in the errors of noded, noded status and noded join
	}{
		"an empty mount point": {func(t *testing.T, s *site) {
			must(t, os.Mkdir(s.o.Root, 0o700))
		}, []string{"node n1", "mount the disk", "noded join --force"}},
		"no mount point": {func(*testing.T, *site) {}, []string{"node n1", "mount the disk"}},
		"a link to a disk": {func(t *testing.T, s *site) {
			must(t, os.Symlink(filepath.Join(s.dir, "disk", "noded"), s.o.Root))
		}, []string{"is a link to ", "disk/noded", "mount its disk"}},
		"a link above": {func(t *testing.T, s *site) {
			must(t, os.Symlink("disk", filepath.Join(s.dir, "link")))
			s.o.Root = filepath.Join(s.dir, "link", "noded")
		}, []string{"link is a link to disk", "mount its disk"}},
		"another stateDir": {func(_ *testing.T, s *site) { s.o.Root += "2" }, []string{"stateDir in noded.yaml", "set it back"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.o.Config = t.TempDir()
			must(t, s.join(t))
			must(t, os.Rename(s.o.Root, filepath.Join(s.dir, "away")))
			tc.setup(t, s)
			countFiles := func() int {
				left, err := filepath.Glob(filepath.Join(s.dir, "*", "*"))
				must(t, err)
				return len(left)
			}
			before := countFiles()
			for command, err := range map[string]error{"noded": MissingStateError(s.o.Root, s.o.Config), "join": s.join(t)} {
				if err == nil {
					t.Fatalf("%s: got no error, want one about the missing state", command)
				}
				for _, w := range tc.advice {
					if !strings.Contains(err.Error(), w) {
						t.Errorf("%s does not say %q: %v", command, w, err)
					}
				}
				if strings.Contains(err.Error(), "run `noded join TOKEN@HOST`") {
					t.Errorf("%s wrongly suggests a plain join: %v", command, err)
				}
			}
			if countFiles() != before {
				t.Error("the rejected join created files")
			}
			s.o.Force = true
			if err := s.join(t); (err != nil) != strings.Contains(name, "link") {
				t.Errorf("by force: %v", err)
			}
		})
	}
}

// On a host that joined with the first release, the enabled noded unit is the only sign of the join.
func TestJoin_WarnsOfUnmountedDisk(t *testing.T) {
	t.Parallel()
	for _, enabled := range []bool{false, true} {
		s := newSite(t)
		s.host.enabled = enabled
		must(t, s.join(t))
		if warned := strings.Contains(s.out.String(), "a disk is not mounted there"); warned != enabled {
			t.Errorf("enabled before: %v, said:\n%s", enabled, s.out.String())
		}
	}
}

func TestJoin_SucceedsAfterLeave(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.o.Config = t.TempDir()
	must(t, s.join(t))
	must(t, os.RemoveAll(s.o.Root))
	must(t, ForgetJoined(s.o.Config))
	must(t, ForgetJoined(s.o.Config))
	must(t, s.join(t))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
