package ceph

import (
	"fmt"
	"os"
	"testing"
)

func TestDiskAddresses_SkipPlaceholders(t *testing.T) {
	const dump = `{"osds": [
		{"public_addrs": {"addrvec": [{"addr": "192.0.2.1:6800", "nonce": 7}]}, "cluster_addrs": {"addrvec": [{"addr": "[2001:db8::1]:6801"}]}},
		{"public_addrs": {"addrvec": [{"addr": "(unrecognized address family 0)"}]}, "cluster_addrs": {"addrvec": []}}]}`
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/ceph", []byte("#!/bin/sh\necho '"+dump+"'\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	got, err := (Client{}).DiskAddresses(t.Context())
	if want := "[192.0.2.1 2001:db8::1]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("got %v and %v, want %s", got, err, want)
	}
}
