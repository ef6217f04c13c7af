// Package snapshots tests the device-mapper snapshots of a directory pool on ext4. It runs only in the QEMU guest of
// test/harness/guest, which has Debian's kernel (make suite NAME=guest-storage).
package snapshots
