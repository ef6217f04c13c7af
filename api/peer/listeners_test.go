package peer

import (
	"strings"
	"testing"
)

func TestListenAddresses_OverrideCommonAddress(t *testing.T) {
	for _, tc := range []struct{ file, etcd, raft, url string }{
		{"", "0.0.0.0", "0.0.0.0", "https://192.0.2.1:2379"},
		{"etcdListenAddress: none", "", "0.0.0.0", ""},
		{"etcdListenAddress: 127.0.0.1\npeerListenAddress: 192.0.2.1", "127.0.0.1", "192.0.2.1", "https://127.0.0.1:2379"},
	} {
		c, err := load(t, tc.file)
		if url := strings.Join(c.EtcdURLs("192.0.2.1"), ","); err != nil || c.EtcdAddress() != tc.etcd || c.PeerAddress() != tc.raft || url != tc.url {
			t.Errorf("got %q, %q, %q, %v; want %+v", c.EtcdAddress(), c.PeerAddress(), url, err, tc)
		}
	}
}

func TestListenAddresses_RejectsUnusableValues(t *testing.T) {
	for _, file := range []string{"etcdListenAddress: localhost", "peerListenAddress: none", "peerListenAddress: 127.0.0.1"} {
		c, err := load(t, file)
		if err == nil {
			err = c.CheckPeerAddress("192.0.2.1")
		}
		if key, _, _ := strings.Cut(file, ":"); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: got %v, want an error that names the key", file, err)
		}
	}
}
