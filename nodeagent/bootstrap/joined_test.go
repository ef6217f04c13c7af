package bootstrap

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The state directory of a node may be on a disk that is not mounted at boot. It is no new host then.
func TestANodeWhoseStateIsAwayIsNoNewHost(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		brk    func(t *testing.T, s *site)
		advice []string // of noded, its status, and of join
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
			tc.brk(t, s)
			there := func() int {
				left, err := filepath.Glob(filepath.Join(s.dir, "*", "*"))
				must(t, err)
				return len(left)
			}
			before := there()
			for who, err := range map[string]error{"noded": Stateless(s.o.Root, s.o.Config), "join": s.join(t)} {
				if err == nil {
					t.Fatalf("%s takes it for a new host", who)
				}
				for _, w := range tc.advice {
					if !strings.Contains(err.Error(), w) {
						t.Errorf("%s does not say %q: %v", who, w, err)
					}
				}
				if strings.Contains(err.Error(), "run `noded join TOKEN@HOST`") {
					t.Errorf("%s leads astray: %v", who, err)
				}
			}
			if there() != before {
				t.Error("a refused join made something")
			}
			s.o.Force = true
			if err := s.join(t); (err != nil) != strings.Contains(name, "link") {
				t.Errorf("by force: %v", err)
			}
		})
	}
}

// The first release noted nothing but that noded starts with the host.
func TestJoinTellsThatADiskMayBeMissing(t *testing.T) {
	t.Parallel()
	for _, enabled := range []bool{false, true} {
		s := newSite(t)
		s.host.enabled = enabled
		must(t, s.join(t))
		if said := strings.Contains(s.out.String(), "a disk is not mounted there"); said != enabled {
			t.Errorf("enabled before: %v, said:\n%s", enabled, s.out.String())
		}
	}
}

func TestAHostThatLeftMayJoinAgain(t *testing.T) {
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
