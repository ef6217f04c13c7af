package netrules

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// soGetInfo is IPT_SO_GET_INFO and IP6T_SO_GET_INFO.
const soGetInfo = 64

// LegacyLayout describes an iptables-legacy table without its rules. It changes whenever a rule is added or removed.
// It is the kernel's struct ipt_getinfo.
type LegacyLayout struct {
	Name                   [32]byte
	Hooks                  uint32
	ChainStarts, ChainEnds [5]uint32 // offsets of the built-in chains
	Entries, Bytes         uint32
}

// ReadLegacyLayout returns the layout of an iptables-legacy table, or the zero value if the table does not exist. It runs
// no program, and uses the network namespace of the calling thread.
func ReadLegacyLayout(f Family, table string) (LegacyLayout, error) {
	if !hasLegacyTable(f, table) {
		return LegacyLayout{}, nil
	}
	domain, level := unix.AF_INET, unix.SOL_IP
	if f == IPv6 {
		domain, level = unix.AF_INET6, unix.SOL_IPV6
	}
	fd, err := unix.Socket(domain, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return LegacyLayout{}, fmt.Errorf("open a socket for the iptables-legacy table %s: %w", table, err)
	}
	defer unix.Close(fd) //nolint:errcheck // The socket was only used for reading.
	var layout LegacyLayout
	copy(layout.Name[:], table)
	size := uint32(unsafe.Sizeof(layout))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), uintptr(level), soGetInfo,
		uintptr(unsafe.Pointer(&layout)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return LegacyLayout{}, fmt.Errorf("read the iptables-legacy table %s: %w", table, errno)
	}
	return layout, nil
}

// hasLegacyTable must be checked before any other access to an iptables-legacy table, which would create it.
func hasLegacyTable(f Family, table string) bool {
	names, _ := os.ReadFile("/proc/thread-self/net/" + f.nftName() + "_tables_names") // absent if the module is not loaded
	return slices.Contains(strings.Fields(string(names)), table)
}
