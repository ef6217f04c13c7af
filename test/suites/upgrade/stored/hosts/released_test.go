package hosts

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedPeerFiles_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		identity, err := peer.ReadIdentity(host.PeerDir)
		host.Must(err)
		host.WantWhole(host.Read(host.PeerDir+"/peer.json"), identity)
		generations, err := pki.Dir(host.PeerDir + "/pki").Generations()
		host.Must(err)
		host.WantWhole(host.Read(host.PeerDir+"/pki/authorities.json"), generations)
		series, _, err := admincredential.Load(host.PeerDir)
		host.Must(err)
		host.WantWhole(host.Values(admincredential.Key)[admincredential.Key], series)
		for _, dir := range []string{host.PeerDir, host.NodeDir} {
			settings, err := security.Load(dir)
			host.Must(err)
			host.WantWhole(host.Values(security.Key)[security.Key], security.NewRecord(settings))
		}
		if keys, err := (signingkeys.Store{Root: host.Root}).ListWithRevoked(); err != nil || len(keys) != 1 || !keys[0].Revoked || keys[0].Scope != supply.TripodScope {
			t.Errorf("got the signing keys %+v (%v), want Tripod's, revoked", keys, err)
		}
	})
}

func TestReleasedRaftDirectory_HasTheSnapshotsValues(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		offline, err := raftfsm.ReadOffline(host.PeerDir+"/raft", nil)
		host.Must(err)
		got, err := offline.Store.Range(&pb.RangeRequest{Key: []byte("/"), RangeEnd: []byte("0"), Revision: host.Store().Revision()})
		host.Must(err)
		want := host.Values("/")
		if len(got.Kvs) != len(want) || len(offline.Members) != 3 {
			t.Errorf("got %d keys and %d members, want %d and 3", len(got.Kvs), len(offline.Members), len(want))
		}
		for _, kv := range got.Kvs {
			if !bytes.Equal(kv.Value, want[string(kv.Key)]) {
				t.Errorf("%s differs from the snapshot", kv.Key)
			}
		}
	})
}

func TestReleasedSecrets_Decrypt(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		dir := pki.Dir(host.PeerDir + "/pki")
		document, err := seal.OpenAsPeer(dir, host.Values(seal.Key)[seal.Key])
		host.Must(err)
		host.WantWhole(host.Read(host.PeerDir+"/pki/authorities.json"), document.Authorities)
		localCopy, err := seal.OpenLocalCopy(dir)
		host.Must(err)
		for prefix, want := range map[string]string{"/registry/secrets/default/shop": "opens whole", "/tripod/applications/": "manifests", "/tripod/peer-tokens/": "placeholderUID"} {
			for key, value := range host.Values(prefix) {
				for _, keys := range []seal.SecretKeys{document.SecretKeys, localCopy.SecretKeys} {
					if plain, err := keys.Decrypt(key, value); err != nil || !bytes.Contains(plain, []byte(want)) {
						t.Errorf("%s: got %d bytes (%v), want a value with %q", key, len(plain), err, want)
					}
				}
			}
		}
	})
}

func TestReleasedCatalog_OpensWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		catalog, err := (&supply.Replicator{Records: records.Store{Local: host.Store()}}).Catalog()
		host.Must(err)
		for _, prefix := range []string{"/tripod/supply/items/", "/tripod/supply/suite-items/"} {
			for key, value := range host.Values(prefix) {
				host.WantWhole(value, catalog.Items[strings.TrimPrefix(key, prefix)])
			}
		}
	})
}

func TestReleasedDNSSettings_OpenWhole(t *testing.T) {
	testrelease.EachSince020(t, func(t *testing.T, host testrelease.Host) {
		for _, stored := range [][]byte{host.Values("/tripod/dns")["/tripod/dns"], host.Read(host.NodeDir + "/dns-settings.json")} {
			var record sitedns.Record
			host.Must(json.Unmarshal(stored, &record))
			settings, err := record.Open()
			host.Must(err)
			host.WantWhole(stored, sitedns.Record{Format: record.Format, Settings: settings})
		}
	})
}
