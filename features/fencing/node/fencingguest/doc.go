// Package fencingguest tests fencing with a kernel of its own, in the QEMU guest of test/harness/guest: the discarding of
// unwritten NFS and iSCSI data (make suite NAME=guest-storage), and the watchdog (make suite NAME=fencing-watchdog).
package fencingguest
