// Package prerequisite checks what a test needs from the machine. A test whose prerequisite is missing is skipped with
// the reason. With TRIPOD_TEST_STRICT=1, which `make test` sets, it fails instead.
package prerequisite

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const strictEnv = "TRIPOD_TEST_STRICT"

func strict() bool { return os.Getenv(strictEnv) == "1" }

// Missing ends the test because the machine lacks what the message names.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	end := t.Skipf
	if strict() {
		end = t.Fatalf
	}
	end("missing prerequisite: %s", fmt.Sprintf(format, args...))
}

// MissingForPackage is Missing for TestMain. It exits without running any test.
func MissingForPackage(format string, args ...any) {
	fmt.Printf("missing prerequisite: %s\n", fmt.Sprintf(format, args...))
	if strict() {
		os.Exit(1)
	}
	fmt.Println("testing: warning: no tests to run") // `go test` recognizes this line and marks the package's result.
	os.Exit(0)
}

// Root requires the machine's root user. Root in a user namespace or in an unprivileged container is not enough.
func Root(t testing.TB) {
	t.Helper()
	if !IsRoot() {
		Missing(t, "root privileges on the machine")
	}
}

// IsRoot reports whether the process meets the requirement of Root.
func IsRoot() bool {
	ids, err := os.ReadFile("/proc/self/uid_map") // A kernel without user namespaces has no such file.
	initialNamespace := err != nil || strings.Join(strings.Fields(string(ids)), " ") == "0 0 4294967295"
	return os.Geteuid() == 0 && initialNamespace && namespaceError() == nil
}

// Programs requires executables, each given by its name in PATH or by its path.
func Programs(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, "the program %s: %v", name, err)
		}
	}
}

// File requires a file or directory, such as the entry of a kernel feature in /proc or /sys.
func File(t testing.TB, path string) {
	t.Helper()
	if _, err := os.Stat(path); err != nil {
		Missing(t, "%v", err)
	}
}

// Device requires that a device can be opened for reading and writing.
func Device(t testing.TB, path string) {
	t.Helper()
	device, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		Missing(t, "%v", err)
	}
	device.Close()
}

// LoopDevices requires the privileges to attach and mount loop devices.
func LoopDevices(t testing.TB) {
	t.Helper()
	Root(t)
	Device(t, "/dev/loop-control")
}

// UnpackedPackage requires a Debian package that `make deps` unpacks, and returns the directory with its files.
func UnpackedPackage(t testing.TB, name string) string {
	t.Helper()
	dir := filepath.Join(cmp.Or(os.Getenv("TRIPOD_CACHE"), "/var/cache/tripod"), name)
	if _, err := os.ReadDir(dir); err != nil {
		Missing(t, "the Debian package %s, which `make deps` unpacks: %v", name, err)
	}
	return dir
}

// Module requires the source of a module in go.mod, and returns its directory. It downloads the module if necessary.
func Module(t testing.TB, path string) string {
	t.Helper()
	Programs(t, "go")
	out, err := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", path).Output()
	var module struct{ Dir, Error string }
	if err := cmp.Or(json.Unmarshal(out, &module), err); err != nil {
		Missing(t, "the module %s: %s", path, cmp.Or(module.Error, err.Error()))
	}
	return module.Dir
}
