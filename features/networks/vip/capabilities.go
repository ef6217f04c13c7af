package vip

import "golang.org/x/sys/unix"

// MayHold reports whether this process has the capabilities to add an address to an interface and to announce it.
func MayHold() bool {
	const needed = 1<<unix.CAP_NET_ADMIN | 1<<unix.CAP_NET_RAW
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err == nil && sets[0].Effective&needed == needed
}
