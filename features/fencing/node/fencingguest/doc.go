// Package fencingguest tests fencing with a kernel of its own, in the QEMU guest of test/harness/guest: the discarding of
// unwritten NFS and iSCSI data (make guest-storage), and the watchdog (make fencing-watchdog).
package fencingguest
