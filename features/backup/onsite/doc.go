// Package onsite keeps the backups of a site that has configured no destination on two of its own hosts.
//
// Each host has a whole, ordinary destination. A run reads and writes the primary copy, and then makes the second copy equal
// to it. The copies themselves say which one is the newest, so a restore of the cluster's state cannot confuse them.
//
// Invariants:
//   - A copy has a set's manifest only while it has all the data of that set.
//   - A copy that belongs to another cluster, or whose history has diverged from the primary one, is never changed.
//   - A host's copy is erased only when two other hosts have every set of the primary copy.
package onsite
