package restic

import (
	"fmt"
	"os/exec"
	"strings"
)

// Path is where the packages controld and noded provide restic.
const Path = "/usr/lib/tripod/restic"

// oldestMinorVersion is that of restic 0.18, whose JSON messages and exit codes this package reads.
const oldestMinorVersion = 18

// Find returns Path if that program runs on this host, or else a recent restic in $PATH.
func Find() (string, error) { return find(Path, "restic") }

func find(names ...string) (string, error) {
	var reasons []string
	for _, name := range names {
		path, err := exec.LookPath(name)
		if err != nil {
			reasons = append(reasons, err.Error())
			continue
		}
		if err := checkVersion(path); err != nil {
			reasons = append(reasons, err.Error())
			continue
		}
		return path, nil
	}
	return "", fmt.Errorf("backups need restic 0.%d or later (%s): reinstall the package controld or noded, or install restic in /usr/local/bin",
		oldestMinorVersion, strings.Join(reasons, "; "))
}

func checkVersion(path string) error {
	cmd := exec.Command(path, "version")
	cmd.Env = []string{}
	out, err := cmd.CombinedOutput()
	line, _, _ := strings.Cut(string(out), "\n")
	if err != nil {
		return fmt.Errorf("%s: %w: %s", path, err, line)
	}
	var major, minor int
	if _, err := fmt.Sscanf(line, "restic %d.%d", &major, &minor); err != nil || major == 0 && minor < oldestMinorVersion {
		return fmt.Errorf("%s is %q", path, line)
	}
	return nil
}
