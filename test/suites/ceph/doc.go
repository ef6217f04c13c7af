// Package ceph tests volumes on a Ceph cluster that `controld storage` sets up on three hosts.
//
// The hosts share this machine's kernel, which need not have Ceph's clients or the device mapper. The volumes are therefore of
// the class shared, and the disks are sparse files. The steps guest-* add two emulated hosts that have both, and the
// steps upstream-* run upstream's tests of CSI drivers. The steps build on each other. With KEEP=1 and then REUSE=1, RUN selects
// later steps on the same fleet.
package ceph
