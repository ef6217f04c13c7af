package node

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// attribute returns the text of a sysfs file. It is empty if the kernel or the device has no such attribute, or if the
// device has just been removed.
func attribute(dir, name string) string {
	content, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(content))
}

// leadingNumber returns the number in the first word of a text, or 0 if there is none.
func leadingNumber(text string) int64 {
	word, _, _ := strings.Cut(text, " ")
	n, err := strconv.ParseInt(word, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// glob returns the sorted paths that match a constant pattern.
func glob(dir, pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(dir, pattern)) // Only a malformed pattern is an error.
	return paths
}

// identity is what is printed on the label of a disk. Either field may be unknown.
type identity struct{ model, serial string }

// readIdentity reads what the kernel has cached about a SCSI device or an NVMe controller, so it wakes no disk.
func readIdentity(deviceDir string) identity {
	id := identity{model: attribute(deviceDir, "model"), serial: attribute(deviceDir, "serial")}
	const headerBytes = 4 // of the VPD page Unit Serial Number
	if page, err := os.ReadFile(filepath.Join(deviceDir, "vpd_pg80")); err == nil && len(page) > headerBytes {
		id.serial = strings.Trim(string(page[headerBytes:]), " \x00")
	}
	return id
}

// describe names the block device or NVMe controller with the given kernel name.
func (id identity) describe(name string) string {
	if id == (identity{}) {
		return "/dev/" + name
	}
	return health.Printable(fmt.Sprintf("/dev/%s (%.60s, serial number %.60s)", name, cmp.Or(id.model, "unknown model"), cmp.Or(id.serial, "unknown")))
}
