package upkeep

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// change is what an Order comes to on this host.
type change struct {
	To     Versions `json:"to"`
	Before Versions `json:"before"`
	OneWay []string `json:"oneWay,omitempty"`
}

// run has no context: dpkg is better left to its end.
func run(program string, args ...string) (string, error) {
	for end := time.Now().Add(lockedFor); ; time.Sleep(time.Second) {
		out, err := runOnce(program, args...)
		if err == nil || !locked.MatchString(out) || time.Now().After(end) {
			return out, err
		}
	}
}

// lockedFor is how long apt's daily run or an admin is waited for. apt waits for one of its locks only, and dpkg for none.
const lockedFor = 5 * time.Minute

var locked = regexp.MustCompile(`Could not get lock|locked by another process`)

func runOnce(program string, args ...string) (string, error) {
	c := exec.Command(program, args...)
	c.Env = append(os.Environ(), "LC_ALL=C", "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "APT_LISTCHANGES_FRONTEND=none")
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Run(); err != nil {
		return out.String(), fmt.Errorf("%s: %w:\n%s", program, err, tail(out.String(), 8))
	}
	return out.String(), nil
}

func tail(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	lines = lines[max(0, len(lines)-n):]
	for i, l := range lines {
		lines[i] = fmt.Sprintf("  %.300s", l)
	}
	return strings.Join(lines, "\n")
}

// keepFiles keeps the configuration files that an operator has changed.
var keepFiles = []string{"--force-confdef", "--force-confold"}

// apt runs apt-get on the supply alone, with a directory of ours for what it fetches.
func (a Agent) apt(dir string, args ...string) (string, error) {
	if err := os.MkdirAll(filepath.Join(a.file(dir), "partial"), 0o755); err != nil {
		return "", err
	}
	return run("apt-get", slices.Concat(supplyAlone, []string{"-q", "-y", "-o", "Dir::Cache::Archives=" + a.file(dir),
		"-o", "APT::Install-Recommends=false", "-o", "APT::Keep-Downloaded-Packages=true", "-o", "Dpkg::Use-Pty=false", "-o", "Acquire::Retries=3",
		"-o", "Dpkg::Options::=" + keepFiles[0], "-o", "Dpkg::Options::=" + keepFiles[1]}, args)...)
}

// installing is the arguments of apt-get that bring packages to their versions.
func installing(to Versions, more ...string) []string {
	args := append(more, "--allow-downgrades", "--no-remove", "--only-upgrade", "install", "--")
	for _, name := range slices.Sorted(maps.Keys(to)) {
		args = append(args, name+"="+to[name])
	}
	return args
}

// installed are those of the packages that are.
func installed(names ...string) Versions {
	out, _ := run("dpkg-query", append([]string{"-W", "-f=${db:Status-Status} ${Package} ${Version}\n", "--"}, names...)...) // it fails for one that is not
	have := Versions{}
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) == 3 && f[0] != "not-installed" && f[0] != "config-files" {
			have[f[1]] = f[2]
		}
	}
	return have
}

var simulated = regexp.MustCompile(`(?m)^Inst (\S+) (?:\[(\S+)\] )?\((\S+) `)

// simulate tells which packages that are installed apt would change, and which others it would add.
func (a Agent) simulate(args ...string) (*change, error) {
	out, err := a.apt("new", append([]string{"--simulate"}, args...)...)
	c := &change{To: Versions{}, Before: Versions{}}
	for _, m := range simulated.FindAllStringSubmatch(out, -1) {
		if m[2] == "" {
			c.OneWay = append(c.OneWay, m[1]) // a new kernel is booted, whatever becomes of the package that brought it
		} else {
			c.Before[m[1]], c.To[m[1]] = m[2], m[3]
		}
	}
	return c, err
}

// ofTheSystem tells a package from Tripod's own and from applications, whose versions an operator chooses.
func ofTheSystem(name string) bool {
	_, err := os.Stat("/usr/share/tripod/applications/" + name)
	return err != nil && !slices.Contains(Own, name)
}

// prepare finds what an Order changes, and fetches the packages for that and for the way back.
func (a Agent) prepare(o Order) (*change, error) {
	if out, _ := run("dpkg", "--audit"); strings.Contains(out, "The following packages") && !strings.Contains(out, "locked the database") {
		return nil, fmt.Errorf("dpkg has not finished something earlier: run `dpkg --configure -a` there\n%s", tail(out, 5))
	}
	// One peer that answers is enough, so what is missing is found by what follows.
	if _, err := a.apt("new", "update"); err != nil {
		return nil, err
	}
	want := Versions{}
	for name, version := range installed(slices.Collect(maps.Keys(o.Packages))...) {
		if to, ok := o.Packages[name]; ok && to != version {
			want[name] = to
		}
	}
	if o.System {
		newer, err := a.simulate("--with-new-pkgs", "upgrade")
		if err != nil {
			return nil, err
		}
		maps.DeleteFunc(newer.To, func(name, _ string) bool { return !ofTheSystem(name) })
		maps.Copy(want, newer.To)
	}
	if len(want) == 0 {
		return &change{}, nil
	}
	c, err := a.simulate(installing(want)...)
	if err != nil {
		return nil, err
	}
	if _, err := a.apt("new", installing(c.To, "--download-only")...); err != nil {
		return nil, err
	}
	return c, errors.Join(a.wayBack(c), a.room(), a.flush())
}

// flush has what was fetched outlast a power cut.
func (a Agent) flush() error {
	dir, err := os.Open(a.Dir())
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

// wayBack fetches the packages as they are now.
func (a Agent) wayBack(c *change) error {
	if err := os.RemoveAll(a.file("old")); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(c.Before)) {
		_, err := a.apt("old", installing(Versions{name: c.Before[name]}, "--download-only", "--reinstall")...)
		if files, _ := filepath.Glob(filepath.Join(a.file("old"), strings.Split(name, ":")[0]+"_*.deb")); len(files) > 0 {
			continue
		}
		if slices.Contains(Own, name) {
			return errors.Join(fmt.Errorf("there would be no way back to %s %s: `controld supply add` the bundle that it came with", name, c.Before[name]), err)
		}
		c.OneWay = append(c.OneWay, name)
		delete(c.Before, name)
	}
	return nil
}

// room sees to it that the packages can be unpacked beside the old ones.
func (a Agent) room() error {
	need := int64(64 << 20)
	files, _ := filepath.Glob(filepath.Join(a.file("new"), "*.deb"))
	for _, f := range files {
		if fi, err := os.Stat(f); err == nil {
			need += 5 * fi.Size() // programs compress to a fourth
		}
	}
	var st unix.Statfs_t
	if err := unix.Statfs("/usr", &st); err != nil {
		return err
	}
	if free := int64(st.Bavail) * st.Bsize; free < need {
		return fmt.Errorf("/usr has %d MiB free, and unpacking may take %d: make room there", free>>20, need>>20)
	}
	return nil
}

// forward installs what prepare has fetched. again: dpkg may have been cut off at it.
func (a Agent) forward(c *change, again bool) error {
	var more []string
	if again {
		_, _ = run("dpkg", append(keepFiles, "--configure", "-a")...) // what is half unpacked fails here, and is installed anew
		more = []string{"--reinstall", "--fix-broken"}
	}
	_, err := a.apt("new", installing(c.To, more...)...)
	return err
}

// backward needs no peer: there may be none but the one that does not start.
func (a Agent) backward() error {
	files, _ := filepath.Glob(filepath.Join(a.file("old"), "*.deb"))
	if len(files) == 0 {
		return errors.New("the supply has none of the earlier versions")
	}
	_, err := run("dpkg", slices.Concat(keepFiles, []string{"--install"}, files)...)
	return err
}
