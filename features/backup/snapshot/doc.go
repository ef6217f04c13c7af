// Package snapshot takes snapshots of a store on a schedule, keeps the newest of them
// in a directory, and copies them to other machines: to a bucket of an S3-compatible
// object store, or over SSH to a directory of another host.
//
// Every peer takes its own, from its local state: a copy survives the loss of any
// other host, a restore can begin on whichever host is left, and nothing waits for
// an election. Only the leader copies them elsewhere, so that one copy a period
// leaves the cluster. A snapshot is a view of the copy-on-write state: writes go on
// beside it.
//
// A snapshot has its cluster in its name, and only that one's schedule deletes it:
// directories, buckets and hosts may be shared, and outlive clusters. Clocks date
// snapshots and decide nothing. The newest one at each place is read back every week,
// as a restore would (Verify).
//
// A snapshot in the state directory is a plain etcd file. Anywhere else it is encrypted and
// authenticated (encryption.go), and whoever reads one that is not must say so (Keys).
//
// A file is written under another name, flushed, and renamed; it carries the SHA-256
// of its bytes (see etcddb). One that is there is whole. Snapshots never fill the disk
// that the store lives on: older ones make room, or the new one is not taken, which
// counts as a failure.
package snapshot
