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

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// packageChange lists the package versions that a Task changes on this host.
type packageChange struct {
	To     upkeepapi.Versions `json:"to"`
	Before upkeepapi.Versions `json:"before"`
	OneWay []string           `json:"oneWay,omitempty"`
}

// runWithLockRetry runs a program, and retries while apt or dpkg is locked. It takes no context, because dpkg should not be
// interrupted.
func runWithLockRetry(program string, args ...string) (string, error) {
	return runWithEnv(nil, program, args...)
}

// runWithEnv is like runWithLockRetry, and adds env to the program's environment.
func runWithEnv(env []string, program string, args ...string) (string, error) {
	for end := time.Now().Add(lockTimeout); ; time.Sleep(time.Second) {
		out, err := runOnce(env, program, args...)
		if err == nil || !lockErrorPattern.MatchString(out) || time.Now().After(end) {
			return out, err
		}
	}
}

// lockTimeout is how long to wait for a lock held by apt's daily job or an administrator. apt itself waits for only one
// of its locks, and dpkg for none.
const lockTimeout = 5 * time.Minute

var lockErrorPattern = regexp.MustCompile(`Could not get lock|locked by another process`)

func runOnce(env []string, program string, args ...string) (string, error) {
	c := exec.Command(program, args...)
	c.Env = append(slices.Concat(os.Environ(), env), "LC_ALL=C", "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "APT_LISTCHANGES_FRONTEND=none")
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Run(); err != nil {
		return out.String(), fmt.Errorf("%s: %w:\n%s", program, err, lastLines(out.String(), 8))
	}
	return out.String(), nil
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	lines = lines[max(0, len(lines)-n):]
	for i, l := range lines {
		lines[i] = fmt.Sprintf("  %.300s", l)
	}
	return strings.Join(lines, "\n")
}

// keepConffiles are the dpkg options that keep configuration files which an operator has changed.
var keepConffiles = []string{"--force-confdef", "--force-confold"}

// runAptGet runs apt-get with the supply as its only source, and downloads to dir in the Agent's state directory.
func (a Agent) runAptGet(dir string, args ...string) (string, error) {
	if err := os.MkdirAll(filepath.Join(a.file(dir), "partial"), 0o755); err != nil {
		return "", err
	}
	return runWithLockRetry("apt-get", slices.Concat(supplyOnlyOptions, []string{"-q", "-y", "-o", "Dir::Cache::Archives=" + a.file(dir),
		"-o", "APT::Install-Recommends=false", "-o", "APT::Keep-Downloaded-Packages=true", "-o", "Dpkg::Use-Pty=false", "-o", "Acquire::Retries=3",
		// apt would also upgrade the other packages of the same source, which the preflight check has not recorded for a rollback.
		"-o", "APT::Get::Upgrade-By-Source-Package=false",
		"-o", "Dpkg::Options::=" + keepConffiles[0], "-o", "Dpkg::Options::=" + keepConffiles[1]}, args)...)
}

// installArgs returns the apt-get arguments that install the given package versions.
func installArgs(to upkeepapi.Versions, more ...string) []string {
	args := append(more, "--allow-downgrades", "--no-remove", "--only-upgrade", "install", "--")
	for _, name := range slices.Sorted(maps.Keys(to)) {
		args = append(args, name+"="+to[name])
	}
	return args
}

// installedVersions returns the versions of those named packages that are installed. It omits a kubectl that is not
// Tripod's, so that upgrades ignore it.
func installedVersions(names ...string) upkeepapi.Versions {
	out, _ := runWithLockRetry("dpkg-query", append([]string{"-W", "-f=${db:Status-Status} ${Package} ${Version} ${source:Package}\n", "--"}, names...)...) // fails if any package is not installed
	have := upkeepapi.Versions{}
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if len(f) != 4 || f[0] == "not-installed" || f[0] == "config-files" {
			continue
		}
		if name, version, source := f[1], f[2], f[3]; name != "kubectl" || source == "tripod" {
			have[name] = version
		}
	}
	return have
}

var simulatedInstall = regexp.MustCompile(`(?m)^Inst (\S+) (?:\[(\S+)\] )?\((\S+) `)

// dryRunAptGet does a dry run of apt-get, and returns the packages that it would change or newly install.
func (a Agent) dryRunAptGet(args ...string) (*packageChange, error) {
	out, err := a.runAptGet("new", append([]string{"--simulate"}, args...)...)
	c := &packageChange{To: upkeepapi.Versions{}, Before: upkeepapi.Versions{}}
	for _, m := range simulatedInstall.FindAllStringSubmatch(out, -1) {
		if m[2] == "" {
			c.OneWay = append(c.OneWay, m[1]) // not undone: a new kernel still boots after its metapackage is rolled back
		} else {
			c.Before[m[1]], c.To[m[1]] = m[2], m[3]
		}
	}
	return c, err
}

// isSystemPackage reports whether a package is neither Tripod's nor an application. The operator chooses the versions
// of those.
func isSystemPackage(name string) bool {
	_, err := os.Stat("/usr/share/tripod/applications/" + name)
	return err != nil && !slices.Contains(upkeepapi.Own, name)
}

// planAndDownload computes the changes of a Task, and downloads the new packages and the installed versions for rollback.
func (a Agent) planAndDownload(task upkeepapi.Task) (*packageChange, error) {
	if out, _ := runWithLockRetry("dpkg", "--audit"); strings.Contains(out, "The following packages") && !strings.Contains(out, "locked the database") {
		return nil, fmt.Errorf("an earlier dpkg run was interrupted: run `dpkg --configure -a` on that host\n%s", lastLines(out, 5))
	}
	// The update tolerates unreachable peers, because one is enough. The next steps detect missing packages.
	if _, err := a.runAptGet("new", "update"); err != nil {
		return nil, err
	}
	installed := installedVersions(slices.Collect(maps.Keys(task.Packages))...)
	if err := a.checkRollback(task, installed); err != nil {
		return nil, err
	}
	want := upkeepapi.Versions{}
	for name, version := range installed {
		if to, ok := task.Packages[name]; ok && to != version {
			want[name] = to
		}
	}
	if task.System {
		newer, err := a.dryRunAptGet("--with-new-pkgs", "upgrade")
		if err != nil {
			return nil, err
		}
		maps.DeleteFunc(newer.To, func(name, _ string) bool { return !isSystemPackage(name) })
		maps.Copy(want, newer.To)
	}
	if len(want) == 0 {
		return &packageChange{}, nil
	}
	c, err := a.dryRunAptGet(installArgs(want)...)
	if err != nil {
		return nil, err
	}
	if err := c.checkKeepsCephRelease(a.Root); err != nil {
		return nil, err
	}
	if _, err := a.runAptGet("new", installArgs(c.To, "--download-only")...); err != nil {
		return nil, err
	}
	return c, errors.Join(a.downloadRollbackPackages(c), a.checkDiskSpace(), a.syncDownloads())
}

// syncDownloads syncs the downloaded packages to disk, so that they survive a power failure.
func (a Agent) syncDownloads() error {
	dir, err := os.Open(a.Dir())
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

// downloadRollbackPackages downloads the installed versions of the packages that c changes.
func (a Agent) downloadRollbackPackages(c *packageChange) error {
	if err := os.RemoveAll(a.file("old")); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(c.Before)) {
		_, err := a.runAptGet("old", installArgs(upkeepapi.Versions{name: c.Before[name]}, "--download-only", "--reinstall")...)
		if files, _ := filepath.Glob(filepath.Join(a.file("old"), strings.Split(name, ":")[0]+"_*.deb")); len(files) > 0 {
			continue
		}
		if installedVersions(upkeepapi.Own...)[name] != "" {
			return errors.Join(fmt.Errorf("a rollback to %s %s would be impossible: add the bundle with that version using `controld supply add`", name, c.Before[name]), err)
		}
		c.OneWay = append(c.OneWay, name)
		delete(c.Before, name)
	}
	return nil
}

// checkDiskSpace checks that /usr has space to unpack the new packages next to the old ones.
func (a Agent) checkDiskSpace() error {
	need := int64(64 << 20)
	files, _ := filepath.Glob(filepath.Join(a.file("new"), "*.deb"))
	for _, f := range files {
		if fi, err := os.Stat(f); err == nil {
			need += 5 * fi.Size() // binaries compress to about a quarter of their size
		}
	}
	var st unix.Statfs_t
	if err := unix.Statfs("/usr", &st); err != nil {
		return err
	}
	if free := int64(st.Bavail) * st.Bsize; free < need {
		return fmt.Errorf("/usr has %d MiB free, and unpacking may need %d MiB: free some space there", free>>20, need>>20)
	}
	return nil
}

// installDownloaded installs the packages from planAndDownload. resumed means that an earlier dpkg run may have been
// interrupted.
func (a Agent) installDownloaded(c *packageChange, resumed bool) error {
	var more []string
	if resumed {
		_, _ = runWithLockRetry("dpkg", append(keepConffiles, "--configure", "-a")...) // half-unpacked packages fail here and are reinstalled below
		more = []string{"--reinstall", "--fix-broken"}
	}
	_, err := a.runAptGet("new", installArgs(c.To, more...)...)
	return err
}

// rollBack reinstalls the previous packages from local files, because the only peer may be the one that fails to start.
func (a Agent) rollBack() error {
	files, _ := filepath.Glob(filepath.Join(a.file("old"), "*.deb"))
	if len(files) == 0 {
		return errors.New("the supply has none of the earlier versions")
	}
	// The host ran these packages a moment ago, and the downgrade check would ask the daemon that has just failed.
	env := []string{"TRIPOD_SKIP_DOWNGRADE_CHECK=1"}
	_, err := runWithEnv(env, "dpkg", slices.Concat(keepConffiles, []string{"--install"}, files)...)
	return err
}
