package evidence

import (
	"path/filepath"
	"slices"
)

// SystemdUnitDirs may hold units or their drop-ins. /lib is a link to /usr/lib on the supported distributions.
var SystemdUnitDirs = []string{"/etc/systemd/system", "/run/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system"}

// StatUnits inspects the units in dirs whose names match a valid glob pattern, and their drop-ins.
func StatUnits(dirs []string, pattern string) []File {
	var files []File
	for _, dir := range dirs {
		units, _ := filepath.Glob(filepath.Join(dir, pattern))
		dropIns, _ := filepath.Glob(filepath.Join(dir, pattern+".d", "*"))
		files = slices.Concat(files, Stat(units...), Stat(dropIns...))
	}
	// This also drops a masked unit, which is a link to /dev/null.
	return slices.DeleteFunc(files, func(f File) bool { return !f.Mode.IsRegular() })
}
