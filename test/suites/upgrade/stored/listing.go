package main

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tripod-cluster/tripod/store"
)

// listing summarizes a store's whole content as counts and digests of its key versions, leases and users.
func listing(sn *store.Snapshot) (string, error) {
	var versions, leases, users strings.Builder
	n := 0
	err := sn.Versions(func(kv *mvccpb.KeyValue, sub int64) error {
		n++
		fmt.Fprintf(&versions, "%q %d.%d %d %d %d %q\n", kv.Key, kv.ModRevision, sub, kv.CreateRevision, kv.Version, kv.Lease, kv.Value)
		return nil
	})
	if err != nil {
		return "", err
	}
	for _, l := range sn.Leases() {
		fmt.Fprintf(&leases, "%d %d\n", l.ID, l.TTL)
	}
	a := sn.Auth()
	fmt.Fprintf(&users, "%v %d\n", a.Enabled(), a.Revision())
	for _, u := range a.Users() {
		fmt.Fprintf(&users, "user %q %q %q\n", u.Name, u.Password, u.Roles)
	}
	for _, r := range a.Roles() {
		fmt.Fprintf(&users, "role %q", r.Name)
		for _, p := range r.KeyPermission {
			fmt.Fprintf(&users, " %v %q %q", p.PermType, p.Key, p.RangeEnd)
		}
		fmt.Fprintln(&users)
	}
	digest := func(b *strings.Builder) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(b.String()))) }
	return fmt.Sprintf("revision %d, compacted to %d\nkeys %d\nversions %d %s\nleases %d %s\nusers %d, roles %d %s\n",
		sn.Revision(), sn.CompactRevision(), sn.Keys(), n, digest(&versions), len(sn.Leases()), digest(&leases), len(a.Users()), len(a.Roles()), digest(&users)), nil
}
